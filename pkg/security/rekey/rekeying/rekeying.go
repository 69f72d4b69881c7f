// Package rekeying connects package rekey to the node: the datastore, the other nodes and the status socket.
package rekeying

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/security/rekey"
)

// Service exists from the start of a node, and implements contract.Site once Server has been called.
type Service struct {
	disk    *rekey.Disk
	restart error
	log     *slog.Logger
	wake    chan struct{}
	server  atomic.Pointer[rekey.Server]
}

// Open installs committed keys, and lets the leader call this node. A component fails with restart to switch keys.
func (s *Service) Open(disk *rekey.Disk, network *peers.Network, restart error, log *slog.Logger) error {
	s.disk, s.restart, s.log, s.wake = disk, restart, log.With("component", "rekey"), make(chan struct{}, 1)
	callers := peers.LANMembers // the pod network trusts the old CA, whose key was stolen
	if disk.Agent {
		callers = peers.PodServers
	}
	network.Handle("GET "+peerPath, callers, peers.HandlerFunc(func(http.ResponseWriter, *http.Request) (any, error) {
		return disk.Describe()
	}))
	network.Handle("POST "+peerPath, callers, peers.JSON(func(_ context.Context, d rekey.Delivery) (struct{}, error) {
		defer s.notify()
		return struct{}{}, disk.Stage(d)
	}))
	return disk.Install()
}

// Agent returns an agent's component and its problems.
func (s *Service) Agent(servers func() []string, discovers bool) (run.Component, func() []error) {
	s.disk.Discovers = discovers
	agent := rekey.Agent{Disk: s.disk, Servers: servers}
	return run.Func("rekey", func(ctx context.Context, ready func()) error {
		ready()
		return s.loop(ctx, agent.Reconcile)
	}), agent.Problems
}

func (s *Service) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// loop polls during a rekey, and otherwise sleeps until notify is called.
func (s *Service) loop(ctx context.Context, reconcile func(context.Context) (bool, error)) error {
	for logged := ""; ctx.Err() == nil; {
		active, err := reconcile(ctx)
		if errors.Is(err, rekey.ErrRestart) {
			return fmt.Errorf("%w: %w", s.restart, err)
		}
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			s.log.Warn("rekey not reconciled, trying again", "err", err)
		}
		wake, poll := s.wake, (<-chan time.Time)(nil)
		if active { // the leader's own writes must not speed up its retries
			wake, poll = nil, time.After(time.Second)
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-poll:
		}
	}
	return nil
}

func unavailable() error {
	return remedy.Wrap(errors.New("this node cannot rekey its site"),
		"use a server that has started; a site with an external datastore cannot be rekeyed, and must be set up anew")
}

// Plan implements contract.Site.
func (s *Service) Plan(ctx context.Context, without []string) (contract.Plan, error) {
	if server := s.server.Load(); server != nil {
		return server.Plan(ctx, without)
	}
	return contract.Plan{}, unavailable()
}

// Start implements contract.Site.
func (s *Service) Start(ctx context.Context, r contract.Request) (contract.Status, error) {
	if server := s.server.Load(); server != nil {
		return server.Start(ctx, r)
	}
	return contract.Status{}, unavailable()
}

// Status implements contract.Site.
func (s *Service) Status(ctx context.Context) (contract.Status, error) {
	if server := s.server.Load(); server != nil {
		return server.Status(ctx)
	}
	return contract.Status{}, unavailable()
}
