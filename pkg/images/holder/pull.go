package holder

import (
	"context"
	"errors"
	"fmt"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

// Pull implements peer.Worker.
func (h *Holder) Pull(ctx context.Context, p peer.Pull, progress func(doneBytes, totalBytes int64)) error {
	want, ok := h.assigned(p.Name)
	if !ok {
		return fmt.Errorf("image %s is not assigned to this node", p.Name)
	}
	// The leader may have decided on an old state, and a neighbour may have the image by now.
	h.try(ctx, want, false)
	h.mu.Lock()
	last := h.attempts[want.Name]
	h.mu.Unlock()
	if !last.Missing {
		return nil
	}
	draft, err := h.cfg.Store.Draft(ctx, store.Key{Name: want.Name, Arch: store.Arch})
	if err != nil {
		return err
	}
	credentials := p.Credentials
	if len(credentials) == 0 {
		credentials = []*cri.AuthConfig{nil} // containerd then uses the node's own
	}
	for _, auth := range credentials {
		err = h.pull(draft, &cri.PullImageRequest{Image: &cri.ImageSpec{Image: string(want.Name)}, Auth: auth}, progress)
		if !errors.Is(err, store.ErrRefused) {
			break
		}
	}
	if err == nil {
		h.try(ctx, want, false)
	}
	return err
}

// pull checks the disk as soon as the manifest has arrived, which is the earliest that containerd allows.
func (h *Holder) pull(ctx context.Context, req *cri.PullImageRequest, progress func(doneBytes, totalBytes int64)) error {
	s := h.cfg.Store
	var total, need int64
	var tooLarge error
	measured := false
	err := s.Guard(ctx, func(ctx context.Context) error {
		_, err := s.Pull(ctx, req, func(state store.Pulling) error {
			rest, err := s.Need(ctx, store.Demand{Fetch: state.Layers})
			if err == nil && state.Layers != nil && !measured {
				measured, total = true, rest
				if need, err = s.Need(ctx, store.Demand{Unpack: state.Layers}); err == nil {
					tooLarge = s.MakeRoom(ctx, need)
				}
			}
			progress(max(0, total-rest), total)
			return errors.Join(err, tooLarge)
		})
		return err
	})
	switch {
	case tooLarge != nil:
		return tooLarge
	case errors.Is(err, store.ErrNoSpace):
		return s.NoSpace(max(need, s.Spare()+1))
	case err == nil:
		progress(total, total)
	}
	return store.Explain(err)
}
