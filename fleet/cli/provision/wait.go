package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

var errNotReady = remedy.Wrap(errors.New("not Ready at the hub"), "see `sudo atoll status` on the machine, or run the command again")

func (r *run) open() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m.state != "" })
}

func (r *run) concludeDryRun() {
	for _, m := range r.open() {
		switch {
		case !m.isMember():
			m.state = Planned
		case m.site.ready(m):
			m.state = Ready
		default:
			m.state, m.err = Waiting, errNotReady
		}
	}
}

// wait gives every open machine its result.
func (r *run) wait(ctx context.Context) {
	for _, s := range r.sites {
		if n := s.missingServers(); n > 0 {
			err := remedy.Wrap(fmt.Errorf("a new site needs all its servers, and %s failed", prose.Count(n, "server")), "fix the site's failed machines, and run the command again")
			for _, m := range s.open() {
				m.state, m.err = Waiting, err
			}
		}
	}
	r.poll(ctx)
	late := r.open()
	for _, m := range late {
		m.state, m.err = Waiting, errNotReady
		if r.Wait == 0 && m.installed {
			m.state, m.err = Installed, nil
		}
	}
	if r.Wait == 0 {
		return
	}
	r.inParallel(late, func(m *machine) {
		// Without an answer, the general cause stands.
		_ = r.on(ctx, m, func(ctx context.Context, m *machine, shell Shell) error {
			out, err := runWithin(ctx, shell, inspectTimeout, statusScript)
			if cause := statusError(out); cause != nil {
				m.err = fmt.Errorf("not Ready at the hub: %w", cause)
			}
			return err
		})
	})
}

// poll marks machines Ready until none is open or the time is up.
func (r *run) poll(ctx context.Context) {
	deadline := time.Now().Add(r.Wait)
	total, lastLine := len(r.open()), ""
	for {
		sites := slices.DeleteFunc(slices.Clone(r.sites), func(s *site) bool { return len(s.open()) == 0 })
		if len(sites) == 0 || ctx.Err() != nil {
			return
		}
		err := r.refresh(ctx, sites) // a hub that restarts must not end the wait
		for _, m := range r.open() {
			if err == nil && m.site.ready(m) {
				m.state = Ready
			}
		}
		left := len(r.open())
		line := fmt.Sprintf("%d/%d nodes are Ready at the hub", total-left, total)
		if err != nil {
			line = err.Error()
		}
		if line != lastLine {
			r.report("%s", line)
		}
		lastLine = line
		if left == 0 || !time.Now().Before(deadline) {
			return
		}
		retry.Sleep(ctx, pollInterval)
	}
}

func (r *run) results() []Result {
	results := make([]Result, 0, len(r.machines))
	for _, m := range r.machines {
		host := m.Host
		if m.Port != 22 {
			host = m.Address()
		}
		results = append(results, Result{
			Line: m.Line, Site: m.Site, Host: host, Node: m.nodeName(), State: m.state, Changed: m.installed,
			Detail: printable(m.detail()), Remedy: printable(remedy.Of(m.err)),
		})
	}
	return results
}

func (m *machine) detail() string {
	s, note := m.site, ""
	if m.Role == inventory.Server && s.enrolled() && s.token.Servers() == 1 && countServers(s.machines) == 2 && s.atHub.Status.Node != m.nodeName() {
		note = "; a second server votes only once a third has joined"
	}
	switch {
	case m.err != nil:
		return m.err.Error()
	case m.postponed:
		return "not inspected: would follow once the site of the via node has enrolled"
	case m.state == Planned && !s.enrolled():
		return "would install as " + m.Role + " of a new site with " + prose.Count(s.token.Servers(), "server")
	case m.state == Planned:
		return "would install as " + m.Role + note
	case m.installed:
		return "installed as " + m.Role + note
	}
	return "unchanged " + cmp.Or(m.facts.member, m.Role)
}
