package kubeminor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// ConfirmPath, on a server's status socket, confirms the upgrade and answers with the Minor.
const ConfirmPath = "/v1/kubernetes/confirm"

// saveInterval is how much of the trial period a restart may lose.
const saveInterval = 30 * time.Minute

// Server emulates the confirmed minor, confirms the next one, and restarts afterwards.
type Server struct {
	*Node
	Store Store
	// Servers lists the Node objects of the site's servers.
	Servers func(context.Context) ([]corev1.Node, error)
	// Period returns how long all servers must run the new binary before the automatic confirmation.
	Period func(context.Context) (time.Duration, error)
	// ConfirmGate and RestartGate say why the automatic confirmation and this server's restart must wait, or return "".
	ConfirmGate, RestartGate func(context.Context) string
	// Exclusive calls do while all servers are healthy and none can begin an upgrade, or fails.
	Exclusive func(ctx context.Context, do func(context.Context) error) error
	// ReserveRestart succeeds if the site can spare this server, and then keeps the others from restarting.
	ReserveRestart func(context.Context) error

	tried time.Duration
}

// Name implements run.Component.
func (*Server) Name() string { return "kubernetes-version" }

// Run implements run.Component. It is ready when the API server may start.
func (s *Server) Run(ctx context.Context, ready func()) error {
	site := s.awaitMinor(ctx)
	if ctx.Err() != nil {
		return nil //nolint:nilerr // asked to stop
	}
	// A replacement that is one minor behind may join, as Kubernetes allows. The site can only upgrade a server that runs.
	if site > s.Binary+1 {
		return refuseReturn(site, s.Binary)
	}
	if err := s.runAs(site); err != nil {
		return err
	}
	if r, _ := s.Disk.read(); r.Minor == site && site < s.Binary {
		s.tried = r.Tried
	}
	s.remember(record{s.running, s.tried})
	ready()
	if site < s.Binary {
		for range loop.Every(ctx, pollInterval) {
			wait := s.reconcile(ctx)
			if wait == nil {
				return s.restart()
			}
			s.mu.Lock()
			s.waiting = wait.Error()
			s.mu.Unlock()
		}
	}
	<-ctx.Done()
	return nil
}

func (s *Server) awaitMinor(ctx context.Context) Minor {
	for logged := ""; ; {
		site, err := s.load(ctx)
		if err == nil || !retry.Sleep(ctx, 200*time.Millisecond) {
			return site
		}
		if err.Error() != logged {
			logged = err.Error()
			s.Log.Info("waiting for the site's Kubernetes version", "err", err)
		}
	}
}

func (s *Server) load(ctx context.Context) (Minor, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.Store.Load(ctx, s.Binary)
}

// reconcile returns why the server goes on emulating, or nil if the server must restart now.
func (s *Server) reconcile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	site, err := s.load(ctx)
	if err == nil && site < s.Binary {
		if err = s.due(ctx); err == nil {
			err = s.Confirm(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("the upgrade is not confirmed: %w", err)
	}
	s.remember(record{Minor: s.Binary})
	if err = closed(s.RestartGate(ctx)); err == nil {
		err = s.ReserveRestart(ctx)
	}
	if err != nil {
		return fmt.Errorf("the upgrade is confirmed, and atoll waits to restart: %w", err)
	}
	return nil
}

// due counts one pollInterval of the trial period, and returns why the automatic confirmation must wait.
func (s *Server) due(ctx context.Context) error {
	if err := s.allUpgraded(ctx); err != nil {
		if errors.Is(err, errOlder) {
			s.tried = 0
			s.remember(record{Minor: s.running})
		}
		return err
	}
	if s.tried += pollInterval; s.tried%saveInterval == 0 {
		s.remember(record{s.running, s.tried})
	}
	period, err := s.Period(ctx)
	if err != nil {
		return err
	}
	if s.tried < period {
		return fmt.Errorf("the site can go back until all servers have run the new version for %s", period)
	}
	return closed(s.ConfirmGate(ctx))
}

func closed(reason string) error {
	if reason == "" {
		return nil
	}
	return errors.New(reason)
}

var errOlder = errors.New("runs an older Kubernetes")

func (s *Server) allUpgraded(ctx context.Context) error {
	servers, err := s.Servers(ctx)
	for _, n := range servers {
		if parse(n.Status.NodeInfo.KubeletVersion) < s.Binary {
			return fmt.Errorf("server %s %w than %s", n.Name, errOlder, s.Binary)
		}
	}
	return err
}

// Confirm makes the binary's minor that of the site, if all servers run that minor and are healthy.
func (s *Server) Confirm(ctx context.Context) error { return s.Exclusive(ctx, s.confirm) }

func (s *Server) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.allUpgraded(ctx); err != nil {
		return err
	}
	if site, err := s.load(ctx); err != nil || site >= s.Binary {
		return err
	}
	if err := s.Store.Save(ctx, s.Binary); err != nil {
		return fmt.Errorf("confirm Kubernetes %s: %w", s.Binary, err)
	}
	s.Log.Info("the upgrade of Kubernetes is confirmed", "version", s.Binary)
	return nil
}

// Refuses returns why the server must not change to a binary of this minor, or nil.
func (s *Server) Refuses(ctx context.Context, to Minor) error {
	if to >= s.Binary {
		return RefuseSkip(s.Binary, to)
	}
	site, _ := s.load(ctx) // Prepare asks again, and waits for an answer
	return refuseReturn(site, to)
}

// Prepare is the last step before the server changes to a binary of this minor. The caller excludes other upgrades and
// confirmations, and repeats a failure.
func (s *Server) Prepare(ctx context.Context, to Minor) error {
	switch {
	case to == 0, to == s.Binary:
		return nil
	case to > s.Binary: // whoever asks for the next minor has accepted this one
		if err := s.confirm(ctx); err != nil {
			return err
		}
		return s.Disk.write(record{Minor: s.Binary})
	}
	site, err := s.load(ctx)
	if err = cmp.Or(err, refuseReturn(site, to)); err == nil {
		s.remember(record{Minor: site}) // the next attempt gets a whole trial period
	}
	return err
}
