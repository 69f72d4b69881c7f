package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
)

// measureFailovers returns the seconds from each power cut of the writer to PostgreSQL's next acknowledged commit.
func (s *site) measureFailovers(ctx context.Context, count int) (seconds []float64, err error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	local, replicated := s.client(s.local, database.Postgres), s.client(s.replicated, database.Postgres)
	running.Go(func() { local.Run(ctx) })
	running.Go(func() { replicated.Run(ctx) })
	for i := range count {
		writer, err := s.awaitFailoverReady(ctx)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		if err := writer.Kill(ctx); err != nil {
			return nil, err
		}
		dead := time.Now()
		var answered time.Time
		if err := await(ctx, func(context.Context) (err error) { answered, err = replicated.FirstAck(dead); return err }); err != nil {
			return nil, err
		}
		seconds = append(seconds, answered.Sub(began).Seconds())
		s.progress("PostgreSQL commits %.1f s after %s lost power", seconds[i], writer.Name())
		if _, err := local.FirstAck(dead); err == nil && writer == s.nodes[0] {
			return nil, fmt.Errorf("%s commits although its node is off", s.local.Pod())
		}
		if err := await(ctx, replicated.Verify); err != nil {
			return nil, err
		}
		if err := writer.Start(ctx); err != nil {
			return nil, err
		}
	}
	return seconds, nil
}

// awaitFailoverReady waits until the site has recovered from the last cut, and returns the writer's node.
func (s *site) awaitFailoverReady(ctx context.Context) (*lab.Node, error) {
	for _, n := range s.nodes {
		if err := await(ctx, n.Ready); err != nil {
			return nil, err
		}
	}
	volumes, err := s.awaitVolumes(ctx, 2)
	if err != nil {
		return nil, err
	}
	writer := s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == volumes[0].Owner })]
	client, err := s.lab.Site(1).API(writer)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return writer, await(ctx, func(ctx context.Context) error { return client.CanFailOver(ctx, writer) })
}
