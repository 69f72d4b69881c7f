package holder

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

const (
	// How long a pod waits for a registry's first answer before it starts from the site's copy.
	pinnedPatience = 3 * time.Second
	pulledPatience = 10 * time.Second
	// lateAnswer is how long the pull goes on waiting after that, so that the next pod gets a tag that has moved.
	lateAnswer = time.Minute
)

// ServeKubelet serves the CRI's image service on a socket for root until ctx ends. Every call but PullImage goes
// straight to containerd.
func (h *Holder) ServeKubelet(ctx context.Context, socket string, ready func()) error {
	if err := os.MkdirAll(filepath.Dir(socket), 0o700); err != nil {
		return fmt.Errorf("make the directory of the image service: %w", err)
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the old socket of the image service: %w", err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return fmt.Errorf("serve images to the kubelet: %w", err)
	}
	var pulls sync.WaitGroup
	defer pulls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	defer server.Stop()
	cri.RegisterImageServiceServer(server, &imageService{
		Holder: h, next: h.cfg.Store.CRI(),
		background: func(pull func(context.Context)) { pulls.Go(func() { pull(ctx) }) },
	})
	defer context.AfterFunc(ctx, server.Stop)()
	ready()
	if err := server.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("serve images to the kubelet: %w", err)
	}
	return nil
}

type imageService struct {
	cri.UnimplementedImageServiceServer // StreamImages, for which the kubelet falls back to ListImages
	*Holder
	next       cri.ImageServiceClient
	background func(func(context.Context))
}

func (s *imageService) ListImages(ctx context.Context, r *cri.ListImagesRequest) (*cri.ListImagesResponse, error) {
	return s.next.ListImages(ctx, r)
}

func (s *imageService) ImageStatus(ctx context.Context, r *cri.ImageStatusRequest) (*cri.ImageStatusResponse, error) {
	return s.next.ImageStatus(ctx, r)
}

func (s *imageService) RemoveImage(ctx context.Context, r *cri.RemoveImageRequest) (*cri.RemoveImageResponse, error) {
	return s.next.RemoveImage(ctx, r)
}

func (s *imageService) ImageFsInfo(ctx context.Context, r *cri.ImageFsInfoRequest) (*cri.ImageFsInfoResponse, error) {
	return s.next.ImageFsInfo(ctx, r)
}

// PullImage prefers the site's copy of an image. docs/site/images.md has the rules as a table.
func (s *imageService) PullImage(ctx context.Context, r *cri.PullImageRequest) (*cri.PullImageResponse, error) {
	name, _, err := store.ParseName(r.GetImage().GetImage())
	if err != nil {
		return s.next.PullImage(ctx, r)
	}
	want, staged := s.assigned(name)
	if staged && want.Name.Digest() != "" {
		if got, _ := s.place(ctx, placement{Image: want, pin: true, publish: true}); got.id != "" {
			return &cri.PullImageResponse{ImageRef: got.id}, nil
		}
		return s.next.PullImage(ctx, r)
	}

	known, err := s.cfg.Store.Lookup(ctx, name)
	p := placement{Image: peer.Image{Name: name}}
	if err != nil || known.ID == "" {
		// With the neighbour's layers unpacked here, containerd downloads only what differs at the registry. The copy
		// gets its name later, because the registry may yet refuse it to this pod.
		if known, err = s.cfg.Neighbours.Lookup(ctx, name); err == nil {
			p.root = known.Root
			_, err = s.place(ctx, p)
		}
		if err != nil {
			return s.pullUnknown(ctx, r)
		}
	} else if !known.Pinned && !staged {
		return s.next.PullImage(ctx, r)
	}
	pinned := known.Pinned || staged

	if !pinned || name.Digest() == "" {
		patience := pulledPatience
		if pinned {
			patience = pinnedPatience
		}
		resp, err := s.pullWithin(ctx, r, patience)
		if err == nil && staged {
			s.recheck() // the tag may have moved
		}
		if err == nil || ctx.Err() != nil || (!pinned && errors.Is(store.Explain(err), store.ErrRefused)) {
			return resp, err
		}
		s.cfg.Log.Info("pull failed; the pod starts from the site's copy", "image", name, "err", err)
	}
	if known.ID == "" {
		p.publish = true
		got, err := s.place(ctx, p)
		if known.ID = got.id; known.ID == "" {
			return nil, err
		}
	}
	return &cri.PullImageResponse{ImageRef: known.ID}, nil
}

// pullUnknown pulls an image that no node has. A node has neither the CA of the hub's registry nor a login there, and
// containerd's error would send the user looking for those.
func (s *imageService) pullUnknown(ctx context.Context, r *cri.PullImageRequest) (*cri.PullImageResponse, error) {
	resp, err := s.next.PullImage(ctx, r)
	cause := status.Convert(err)
	if strings.Contains(cause.Message(), "unknown authority") || strings.Contains(cause.Message(), "no basic auth credentials") {
		return nil, status.Errorf(cause.Code(), "%s; if this registry is the hub, no release of this site names the image: "+
			"list it under `images` in an app.yaml", cause.Message())
	}
	return resp, err
}

// pullWithin pulls, but returns early if the registry has not answered within patience.
func (s *imageService) pullWithin(ctx context.Context, r *cri.PullImageRequest, patience time.Duration) (*cri.PullImageResponse, error) {
	type result struct {
		resp *cri.PullImageResponse
		err  error
	}
	results := make(chan result, 1)
	report := func(r result) {
		select {
		case results <- r:
		default:
		}
	}
	began := time.Now()
	s.background(func(ctx context.Context) {
		silent := fmt.Errorf("the registry has not answered within %s", patience)
		resp, err := s.cfg.Store.Pull(ctx, r, func(state store.Pulling) error {
			if state.Answered || time.Since(began) < patience {
				return nil
			}
			report(result{err: silent})
			if time.Since(began) > lateAnswer {
				return silent
			}
			return nil
		})
		report(result{resp, err})
	})
	select {
	case r := <-results:
		return r.resp, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
