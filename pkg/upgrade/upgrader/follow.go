package upgrader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

const (
	pollInterval = 3 * time.Second
	fetchRetry   = time.Minute // after a failure
)

// follower carries out the upgrade request in the Node object: see rolling.ToAnnotation.
type follower struct {
	upgrader *Upgrader
	fetch    FetchFunc
	failed   string    // the request whose binary was unavailable or invalid
	failedAt time.Time // monotonic
}

// FetchFunc downloads the binary with this SHA-256 and passes it to take.
type FetchFunc func(ctx context.Context, sum string, take func(ctx context.Context, from io.Reader) error) error

// FollowConfig is how an agent learns of upgrade requests and gets binaries.
type FollowConfig struct {
	NodeName string
	Nodes    corelisters.NodeLister
	Client   kubernetes.Interface // may patch this node's object
	Fetch    FetchFunc
}

// Follow returns the component that upgrades an agent when its Node object requests another binary.
func (u *Upgrader) Follow(cfg FollowConfig, log *slog.Logger) run.Component {
	f := &follower{upgrader: u, fetch: cfg.Fetch}
	return run.Func("upgrade-wish", func(ctx context.Context, ready func()) error {
		ready()
		for range loop.Every(ctx, pollInterval) {
			node, err := cfg.Nodes.Get(cfg.NodeName)
			if err != nil {
				continue // not known yet
			}
			answer, err := f.follow(ctx, node.Annotations[rolling.ToAnnotation], node.Annotations[rolling.AnswerAnnotation])
			if err != nil && ctx.Err() == nil {
				log.Warn("the binary that the site requests does not run here", "err", err)
			}
			if answer != "" && answer != node.Annotations[rolling.AnswerAnnotation] {
				if err := publishAnswer(ctx, cfg, answer); err != nil {
					log.Debug("what became of the upgrade is not in the node object yet", "err", err)
				}
			}
		}
		return nil
	})
}

func publishAnswer(ctx context.Context, cfg FollowConfig, answer string) error {
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	return registration.Patch(ctx, cfg.Client, cfg.NodeName, registration.Metadata{Annotations: map[string]string{rolling.AnswerAnnotation: answer}})
}

// follow carries out a request that has no final answer yet. It returns the answer to publish, or "" while there is
// none.
func (f *follower) follow(ctx context.Context, request, answered string) (answer string, err error) {
	want, _, _ := strings.Cut(request, " ")
	if want == "" {
		return "", nil
	}
	now, err := f.upgrader.status()
	switch {
	case err != nil:
		return "", err
	case now.State == upgrade.Trying:
		return "", nil
	case now.Running == want:
		return request + " " + rolling.Done, nil
	case strings.HasPrefix(answered, request+" ") && !strings.HasPrefix(answered, request+" "+rolling.Again): // an operator has installed another binary since
		return "", nil
	case now.Wish == request && now.State == upgrade.Failed:
		return request + " " + now.Why, nil
	case f.failed == request && time.Since(f.failedAt) < fetchRetry:
		return "", nil
	}
	if now.Kept != want {
		err = f.fetch(ctx, want, func(ctx context.Context, from io.Reader) error {
			_, err := f.upgrader.stage(ctx, from, want)
			return err
		})
	}
	if err == nil {
		err = f.upgrader.begin(ctx, want, request)
	}
	if err == nil {
		return "", nil
	}
	f.failed, f.failedAt = request, time.Now()
	again := rolling.Again
	if errors.Is(err, upgrade.ErrNotIt) {
		again = ""
	}
	return fmt.Sprintf("%s %s%s", request, again, err), err
}
