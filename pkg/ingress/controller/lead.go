package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

const (
	// pollEvery is how often leadership and the VIP are compared with the last round's.
	pollEvery = time.Second
	// resyncEvery bounds how late a certificate is renewed or an event repeated.
	resyncEvery = 10 * time.Minute
	maxRetry    = time.Minute
)

// leadLoop writes what only one node may write, for as long as this node leads.
func (c *Controller) leadLoop(ctx context.Context) {
	defer c.resign(ctx)
	poll := time.NewTicker(pollEvery)
	defer poll.Stop()
	var due time.Time // zero while this node does not lead
	var vips []netip.Addr
	backoff := retry.Backoff{First: pollEvery, Max: maxRetry}
	for {
		woken := false
		select {
		case <-ctx.Done():
			return
		case <-c.lead:
			woken = true
		case <-poll.C:
		}
		p := c.latest.Load()
		if p == nil || !c.cfg.Leads() {
			if !due.IsZero() {
				c.resign(ctx)
			}
			due = time.Time{}
			continue
		}
		if !woken && slices.Equal(vips, c.cfg.VIPs()) && time.Now().Before(due) {
			continue
		}
		vips = c.cfg.VIPs()
		if err := c.write(ctx, p, vips); err != nil && ctx.Err() == nil {
			pause := backoff.Next()
			c.log.Log(ctx, levelOf(err), "status or certificates not written", "err", err, "pause", pause)
			due = time.Now().Add(pause)
			continue
		}
		due = time.Now().Add(resyncEvery)
		backoff.Reset()
	}
}

// levelOf hides conflicts: they only mean that a cache was behind.
func levelOf(err error) slog.Level {
	if apierrors.IsConflict(err) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

func (c *Controller) resign(ctx context.Context) {
	c.certs.Resign(ctx)
	c.setLeaderProblems(nil)
}

func (c *Controller) setLeaderProblems(problems []error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderProblems = problems
}

// write is one round of the leader. It continues after an error.
func (c *Controller) write(ctx context.Context, p *plan, vips []netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	addresses := append(p.cluster.addresses(), vips...)
	var vip netip.Addr // a former address stays in the certificates, but is no longer advertised
	if len(vips) > 0 {
		vip = vips[0]
	}
	problems, err := c.certs.Sync(ctx, p.certs, addresses)
	c.setLeaderProblems(problems)
	errs := []error{err, syncFallbacks(ctx, c.cfg.Writer, p)}

	exposures := map[string]source.Exposure{}
	for _, placed := range p.placements {
		exposure := expose(placed, p.cluster, c.cfg.NodeName, vip)
		if len(exposure.Addresses) == 0 {
			exposure.Problem = whyUnserved(placed, p.cluster, c.cfg.Proxy.Problems())
		}
		exposures[placed.Name] = exposure
	}
	for _, t := range p.translations {
		if t.WriteStatus != nil {
			errs = append(errs, t.WriteStatus(ctx, exposures))
		}
	}
	return errors.Join(errs...)
}

// expose returns where a frontend is served. The leader holds the VIP, so the VIP counts only if the leader serves.
func expose(p placement, c *cluster, leader string, vip netip.Addr) source.Exposure {
	exposure := source.Exposure{Conflict: p.conflict}
	nodes := c.serving(p.localPorts())
	if len(nodes) == 0 || (p.conflict != "" && p.fallback == nil) {
		return exposure
	}
	if p.conflict != "" {
		if addr, err := netip.ParseAddr(p.fallback.Spec.ClusterIP); err == nil {
			exposure.Addresses = []netip.Addr{addr}
		}
		return exposure
	}
	if vip.IsValid() && slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == leader }) {
		exposure.Addresses = []netip.Addr{vip}
	}
	for _, node := range slices.DeleteFunc(nodes, excluded) {
		addresses := addressesOf(node, corev1.NodeExternalIP)
		if len(addresses) == 0 {
			addresses = addressesOf(node, corev1.NodeInternalIP)
		}
		exposure.Addresses = append(exposure.Addresses, addresses...)
	}
	return exposure
}

// whyUnserved explains a frontend that no node serves. The text does not name the writer: with an external datastore all
// servers write status, and they would overwrite each other.
func whyUnserved(p placement, c *cluster, own []route.Problem) string {
	for _, node := range c.nodes {
		if err := c.hostPortProblem(node.Name, p); err != nil {
			return fmt.Sprintf("%v; %s", err, remedy.Of(err))
		}
	}
	for _, problem := range own {
		concerns := slices.ContainsFunc(p.Listeners, func(l route.Listener) bool { return problem.Listener == p.listenerName(l.Port) })
		if problem.Down && (concerns || problem.Listener == "") {
			return fmt.Sprintf("no node serves its ports, and a server reports: %s; see `atoll status` on the nodes", problem.Message)
		}
	}
	return ""
}
