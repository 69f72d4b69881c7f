package store

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/opencontainers/go-digest"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// ErrRefused means that a registry has answered that the image does not exist, or not for these credentials.
var ErrRefused = peers.Sentinel("refused", "the registry refuses it")

const watchEvery = 200 * time.Millisecond

// noise is what containerd puts around the cause of a failed pull. It repeats the image's name, which pushes the cause
// out of a one-line report, and has source ports, which make each retry look like a new problem.
var noise = regexp.MustCompile(`failed to (pull and unpack image|resolve reference) "[^"]*": |failed to do request: \w+ "[^"]*": |\S+:\d+->`)

// Pulling is the state of a pull.
type Pulling struct {
	Answered bool    // the registry has resolved the name
	Layers   []Layer // nil until the manifest and the configuration have arrived
}

// Pull has containerd pull an image as it does for the kubelet, with the node's mirrors, credentials and proxy. watch
// is called several times a second, and ends the pull by returning an error. Under a Draft, a later pull resumes this
// one. Errors of the pull itself are those of the CRI; see Explain.
func (s *Store) Pull(ctx context.Context, req *cri.PullImageRequest, watch func(Pulling) error) (*cri.PullImageResponse, error) {
	// containerd puts what it pulls under the caller's lease, which is the only way to see how far a pull has got.
	lease, ok := leases.FromContext(ctx)
	if !ok {
		leased, done, err := s.scratch(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
		ctx = leased
		lease, _ = leases.FromContext(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var resp *cri.PullImageResponse
	ended := make(chan error, 1)
	go func() {
		var err error
		resp, err = s.images.PullImage(ctx, req)
		ended <- err
	}()
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for state := (Pulling{}); ; {
		select {
		case err := <-ended:
			return resp, err
		case <-tick.C:
		}
		if state.Layers == nil {
			state = s.pulling(ctx, lease)
		}
		if err := watch(state); err != nil {
			cancel()
			<-ended
			return nil, err
		}
	}
}

func (s *Store) pulling(ctx context.Context, lease string) Pulling {
	resources, _ := s.client.LeasesService().ListResources(ctx, leases.Lease{ID: lease}) // the pull reports what fails
	for _, r := range resources {
		if r.Type == "content" {
			if img, err := s.Resolve(ctx, digest.Digest(r.ID), Arch, nil); err == nil {
				return Pulling{Answered: true, Layers: img.Layers}
			}
		}
	}
	return Pulling{Answered: len(resources) > 0}
}

// Explain converts an error of the CRI's PullImage. The CRI has a code for "not found" only, so the text decides.
func Explain(err error) error {
	s, ok := status.FromError(err)
	if !ok || err == nil {
		return err
	}
	text := noise.ReplaceAllString(s.Message(), "")
	switch {
	case strings.Contains(text, "no match for platform"):
		return noPlatform(Arch, "")
	case s.Code() == codes.NotFound && strings.Contains(s.Message(), "failed to resolve reference"):
		return remedy.Wrap(fmt.Errorf("%w: %s", ErrRefused, text), "push the image, or correct its name in the app")
	case strings.Contains(text, "pull access denied"), strings.Contains(text, "401 Unauthorized"), strings.Contains(text, "403 Forbidden"):
		return remedy.Wrap(fmt.Errorf("%w: %s", ErrRefused, text),
			"check the image's name, and the credentials in imagePullSecrets, SiteSettings or registries.yaml")
	}
	return remedy.Wrap(errors.New(text), "check that the site reaches the registry; staging continues by itself")
}
