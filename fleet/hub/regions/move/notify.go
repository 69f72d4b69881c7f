package move

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	// notifyEvery costs an idle hub one query without rows. A flag in the Welcome would cost every hello a lookup.
	notifyEvery   = 5 * time.Second
	notifyTimeout = 10 * time.Second
	notifyAtOnce  = 32
)

// Run reminds the sites that are connected to this replica of their orders, until ctx ends.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(notifyEvery)
	defer tick.Stop()
	for loop.WaitUntil(ctx, s.wake, tick.C) {
		if err := s.notifyAll(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Debug("a site is not told of its move yet", "err", err)
		}
	}
	return nil
}

func (s *Service) notifyAll(ctx context.Context) error {
	bodies, err := s.cfg.Sites.Objects(ctx, kindDeparture)
	if err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(notifyAtOnce)
	for _, body := range bodies {
		group.Go(func() error {
			d, err := decode[departure](body)
			if err != nil || !s.cfg.Channel.Online(d.Site) {
				return err
			}
			return s.notify(ctx, d)
		})
	}
	return group.Wait()
}

func (s *Service) notify(ctx context.Context, d *departure) error {
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	body, err := json.Marshal(sitemove.Notice{Revision: d.Ordered.UnixNano()})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+d.Site+sitemove.Path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := s.cfg.Channel.Client().Do(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
