package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

const (
	wishEvery  = 3 * time.Second
	fetchAgain = time.Minute // after a failure
)

// follower carries out what the node object wishes: see rolling.ToAnnotation.
type follower struct {
	upgrades *upgrades
	fetch    fetchProgram
	failed   string    // the wish whose program could not be had, or was none
	failedAt time.Time // monotonic
}

// fetchProgram gives take the program of that SHA-256.
type fetchProgram func(ctx context.Context, sum string, take func(ctx context.Context, from io.Reader) error) error

// followUpgrades is the part of an agent that does so.
func (n *Node) followUpgrades(fetch fetchProgram) run.Component {
	f := &follower{upgrades: n.upgrades, fetch: fetch}
	nodes := n.informers.Core().V1().Nodes().Lister()
	return run.Func("upgrade-wish", func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(wishEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
			}
			node, err := nodes.Get(n.cfg.NodeName)
			if err != nil {
				continue // not known yet
			}
			said, err := f.follow(ctx, node.Annotations[rolling.ToAnnotation], node.Annotations[rolling.AnswerAnnotation])
			if err != nil && ctx.Err() == nil {
				n.log.Warn("the binary that the site requests does not run here", "err", err)
			}
			if said != "" && said != node.Annotations[rolling.AnswerAnnotation] {
				if err := n.say(ctx, said); err != nil {
					n.log.Debug("what became of the upgrade is not in the node object yet", "err", err)
				}
			}
		}
	})
}

func (n *Node) say(ctx context.Context, text string) error {
	ctx, cancel := context.WithTimeout(ctx, wishEvery)
	defer cancel()
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]string{rolling.AnswerAnnotation: text}}})
	if err != nil {
		return err
	}
	_, err = n.asKubelet.CoreV1().Nodes().Patch(ctx, n.cfg.NodeName, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager})
	return err
}

// follow does what is wished, unless it was answered, and returns what is to be said about it; nothing while it is under way.
func (f *follower) follow(ctx context.Context, wish, answered string) (said string, err error) {
	want, _, _ := strings.Cut(wish, " ")
	if want == "" {
		return "", nil
	}
	now, err := f.upgrades.status()
	switch {
	case err != nil:
		return "", err
	case now.State == upgrade.Trying:
		return "", nil
	case now.Running == want:
		return wish + " " + rolling.Done, nil
	case strings.HasPrefix(answered, wish+" ") && !strings.HasPrefix(answered, wish+" "+rolling.Again): // what runs since then was put there by a person
		return "", nil
	case now.Wish == wish && now.State == upgrade.Failed:
		return wish + " " + now.Why, nil
	case f.failed == wish && time.Since(f.failedAt) < fetchAgain:
		return "", nil
	}
	if now.Kept != want {
		err = f.fetch(ctx, want, func(ctx context.Context, from io.Reader) error {
			_, err := f.upgrades.stage(ctx, from, want)
			return err
		})
	}
	if err == nil {
		err = f.upgrades.begin(ctx, want, wish)
	}
	if err == nil {
		return "", nil
	}
	f.failed, f.failedAt = wish, time.Now()
	again := rolling.Again
	if errors.Is(err, upgrade.ErrNotIt) {
		again = ""
	}
	return fmt.Sprintf("%s %s%s", wish, again, err), err
}
