// Package hostupdates connects host updates to the node's peers, drain, reboot and verdict.
package hostupdates

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/internal/hostupdate"
	"github.com/atollhq/atoll/pkg/internal/peers"
	"github.com/atollhq/atoll/pkg/internal/retire"
	"github.com/atollhq/atoll/pkg/internal/sessions"
	"github.com/atollhq/atoll/pkg/status"
)

const callTimeout = 3 * time.Second

// Service is a node's part in host updates.
type Service struct {
	hostupdate.Host
	Peers     *peers.Network
	Admission sessions.Admission
	Trade     func(context.Context) status.Trade
}

// Register makes the node answer its site's leader.
func (s *Service) Register(cfg config.Config, log *slog.Logger) {
	dir := filepath.Join(cfg.DataDir, "agent")
	s.Host = hostupdate.Host{
		Command: cfg.HostUpdateCommand, Boot: hostupdate.Boot, RebootCommand: sessions.RebootCommand, RebootFile: hostupdate.RebootFile,
		StateFile: filepath.Join(dir, "host-update.json"), LogFile: filepath.Join(dir, "logs", "host-update.log"),
		Log: log.With("component", "host-update"),
	}
	s.Peers.Handle("POST "+hostupdate.PeerPath, peers.Servers, &s.Host)
}

// Lead returns the steps for one term of this server as the leader.
func (s *Service) Lead() (hosts.Step, error) {
	api, err := s.Admission.API()
	if err != nil {
		return nil, err
	}
	c := &hostupdate.Coordinator{API: api, Self: s.Peers.Self(), Site: hostupdate.Site{
		Call: s.call, Trade: s.Trade, Volumes: s.Admission.Volumes, Spare: s.spare, Admit: s.admit,
		Drain:    (&retire.Coordinator{API: api}).DrainForReboot,
		Returned: func(ctx context.Context, node string) { sessions.Returned(ctx, api, node) },
	}}
	return c.Step, nil
}

func (s *Service) call(ctx context.Context, node string, r hostupdate.Request) (answer hostupdate.Status, err error) {
	if node == s.Peers.Self() {
		return s.Do(ctx, r), nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = s.Peers.Routes(ctx).Client(node).Call(ctx, http.MethodPost, hostupdate.PeerPath, r, &answer)
	return answer, err
}

func (s *Service) spare(ctx context.Context, node string) error {
	r, err := s.Admission.AssessRemoval(ctx, node)
	if objections := slices.Concat(r.Quorum, r.Objections); len(objections) > 0 {
		return errors.New(strings.Join(objections, "; "))
	}
	return err
}

func (s *Service) admit(ctx context.Context, node string, force bool) error {
	_, _, err := s.Admission.Admit(ctx, session.Request{Kind: session.Reboot, Node: node, Force: force})
	return err
}
