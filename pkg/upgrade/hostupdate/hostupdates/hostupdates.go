// Package hostupdates connects host updates to the node's peers, drain, reboot and verdict.
package hostupdates

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/security/sessions"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/hostupdate"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

const callTimeout = 3 * time.Second

// Service is a node's part in host updates.
type Service struct {
	hostupdate.Host
	Peers *peers.Network
	Site  *maintenance.Site
	Trade func(context.Context) status.Trade
}

// Register makes the node answer its site's leader.
func (s *Service) Register(cfg config.Config, olderRuncPods func() int, log *slog.Logger) {
	dir := filepath.Join(cfg.DataDir, "agent")
	s.Host = hostupdate.Host{
		Command: cfg.HostUpdateCommand, Boot: hostupdate.Boot, RebootCommand: sessions.RebootCommand, RebootFile: hostupdate.RebootFile,
		StateFile: filepath.Join(dir, "host-update.json"), LogFile: filepath.Join(dir, "logs", "host-update.log"),
		KernelTrialFile: hosts.KernelTrialFile, KernelFailedFile: hosts.KernelFailedFile,
		OlderRuncPods: olderRuncPods, Log: log.With("component", "host-update"),
	}
	s.Peers.Handle("POST "+hostupdate.PeerPath, peers.Servers, &s.Host)
}

// Notes says when an upgrade has not reached the node's pods.
func (s *Service) Notes() []error {
	count := s.OlderRuncPods()
	if count == 0 {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("an older runc, without this release's fixes, still runs %s", prose.Count(count, "pod")),
		"reboot the node or replace its pods; `atoll fleet host update` reboots such nodes in waves")}
}

// Lead returns the steps for one term of this server as the leader.
func (s *Service) Lead() (hosts.Step, error) {
	api, err := s.Site.API()
	if err != nil {
		return nil, err
	}
	var yielding operation.Stopwatch
	c := &hostupdate.Coordinator{API: api, Self: s.Peers.Self(), Site: hostupdate.Site{
		Call: s.call, Trade: s.Trade, Volumes: s.Site.Volumes, Spare: s.spare, Admit: s.admit, Hold: s.hold,
		Drain: func(ctx context.Context, node *corev1.Node, nodes []corev1.Node, baseline string) (string, string, error) {
			return maintenance.DrainForReboot(ctx, api, node, nodes, baseline)
		},
		Wait: func(ctx context.Context) string { // for the runs of all nodes, since a drain may move their database
			return yielding.Decide(operation.HostUpdate, s.Site.Facts(ctx, operation.HostUpdate, "")).Reason
		},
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
	r, err := s.Site.AssessRemoval(ctx, node)
	if objections := slices.Concat(r.Quorum, r.Objections); len(objections) > 0 {
		return errors.New(strings.Join(objections, "; "))
	}
	return err
}

func (s *Service) admit(ctx context.Context, node string, force bool) error {
	_, err := s.Site.Reboot(ctx, operation.HostUpdate, session.Request{Node: node, Force: force}, nil)
	return err
}

func (s *Service) hold(ctx context.Context, node string) {
	if node == "" {
		s.Site.End(ctx, operation.HostUpdate)
		return
	}
	_ = s.Site.Begin(ctx, operation.HostUpdate, node, false) // Wait names another holder, and admit needs the turn
}
