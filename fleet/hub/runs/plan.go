package runs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/retry"
)

// giveUpAfter is how long after its end a run waits for a silent site that has started.
const giveUpAfter = 7 * 24 * time.Hour

// run is a record with the state of its sites. Service.mu guards it; the record changes only under Service.writing too.
type run struct {
	record
	id      string    // record.ID, which can be read without a lock
	members []*member // in the order of record.Sites
	scope   access.Scope
	halted  bool
	shown   *Pod // nil for a Job, and for a Pod that is gone
}

// member is a run at one site.
type member struct {
	result
	wake    chan struct{} // set while a goroutine contacts the site
	live    bool          // the site has answered on that stream
	problem string        // why the last stream ended
	retryAt time.Time
	backoff retry.Backoff
}

func newRun(rec record) *run {
	r := &run{record: rec, id: rec.ID}
	for _, site := range rec.Sites {
		m := &member{backoff: retry.Backoff{First: time.Second, Max: 30 * time.Second}}
		if m.Site = site; rec.Skipped[site] != "" {
			m.State, m.Message = runapi.Skipped, rec.Skipped[site]
		}
		r.members = append(r.members, m)
	}
	return r
}

func (r *record) owner() user.Info { return &user.DefaultInfo{Name: r.User, Groups: r.Groups} }

func (r *record) expired(now time.Time) bool { return !r.Expires.IsZero() && now.After(r.Expires) }

// whyEnded says why no further site may start, or returns "".
func (r *record) whyEnded(now time.Time) string {
	switch {
	case !r.Cancelled.IsZero():
		return "the run was cancelled"
	case r.expired(now):
		return "the run expired"
	}
	return ""
}

// gaveUp is never true for a Pod that users can see.
func (r *record) gaveUp(now time.Time) bool {
	return !r.Finished.IsZero() || r.expired(now.Add(-giveUpAfter)) || (r.Forced && now.Sub(r.Deleted) > giveUpAfter)
}

// whyUnable says why a site cannot take the run of a user with that scope, connected or not, or returns "".
func whyUnable(site *api.Site, scope access.Scope) string {
	switch st := &site.Status; {
	case !scope.Allows(access.Operate, site.Labels):
		return "the run's user lacks the role operator at the site"
	case sites.RegionOf(site) != "":
		return "the site belongs to a region: add --region " + sites.RegionOf(site)
	case st.Phase == api.PhaseRevoked:
		return "the site is revoked"
	case st.Phase != api.PhaseConnected && st.Phase != api.PhaseAway:
		return "the site has never connected"
	case st.Adopted:
		return "an adopted cluster takes no runs: use remote kubectl"
	case st.Outdated():
		return api.OutdatedText
	}
	if busy := sitefacts.Refusal(operation.Run, site); busy != "" {
		return "the site " + busy
	}
	return ""
}

// obstacle says why a site cannot start now, or returns "".
func obstacle(site *api.Site, scope access.Scope) string {
	if why := whyUnable(site, scope); why != "" || site.Status.Phase == api.PhaseConnected {
		return why
	}
	return "the site is offline"
}

// progress is what users see of a site, which is nil if it has been deleted. Only results and tickets are stored, so a
// cancellation or an expiry is one write however many sites it affects.
func (r *run) progress(m *member, site *api.Site, now time.Time) runapi.Progress {
	p := m.Progress
	switch started := m.Ticket != ""; {
	case p.State.Final():
	case started && site == nil:
		p.State, p.Message = runapi.Lost, "the site was deleted before it reported a result"
	case started && r.gaveUp(now):
		p.State, p.Message = runapi.Lost, "the site never reported a result"
	case started && !m.live:
		p.State, p.Message = runapi.Unknown, "the site has been silent since it was told to start"
	case started:
		p.State = runapi.Running
	case site == nil:
		p = runapi.Progress{State: runapi.Skipped, Message: "the site was deleted"}
	case r.whyEnded(now) != "":
		p = runapi.Progress{State: runapi.NotStarted, Message: r.whyEnded(now)}
		if m.Message != "" {
			p.Message += "; the site last said: " + m.Message
		}
	case m.live:
		p.State = runapi.Preparing
	default:
		p = runapi.Progress{State: runapi.Queued, Message: cmp.Or(obstacle(site, r.scope), m.problem)}
		if p.Message != "" {
			p.State = runapi.Waiting
		}
	}
	return p
}

// plan is what a run needs now.
type plan struct {
	contact          []*member
	halted, finished bool
}

// plan lets a silent site that has started keep its place among AtOnce. Otherwise a Job that breaks the uplink would
// go through the whole fleet without a single failure.
func (r *run) plan(siteOf func(string) *api.Site, now time.Time) (p plan) {
	var queued []*member
	active, failures, open := 0, 0, 0
	for _, m := range r.members {
		var site *api.Site
		if !m.State.Final() {
			site = siteOf(m.Site)
		}
		state := r.progress(m, site, now).State
		if state == runapi.Failed || state == runapi.Lost {
			failures++
		}
		if state.Final() && m.wake == nil {
			continue
		}
		open++
		switch due := !now.Before(m.retryAt); {
		case m.wake != nil:
			active++
		case m.Ticket != "":
			if active++; due && site.Status.Phase == api.PhaseConnected {
				p.contact = append(p.contact, m)
			}
		case due && len(queued) < r.AtOnce && obstacle(site, r.scope) == "":
			queued = append(queued, m)
		}
	}
	p.finished, p.halted = open == 0, open > 0 && r.MaxFailures > 0 && failures >= r.MaxFailures
	if !p.halted && !r.Held {
		p.contact = append(p.contact, queued[:min(len(queued), max(0, r.AtOnce-active))]...)
	}
	return p
}

// reply is the hub's answer to a status.
type reply struct {
	action runapi.Action // 0 orders nothing
	result result        // the member's state from now on
	store  bool          // result has to be stored before the action is sent
	done   bool          // the stream ends
}

// reply holds the rule of at most once: a site is told to start only under the one ticket that is stored for it.
func (r *run) reply(m *member, site *api.Site, status *runapi.Status, now time.Time) reply {
	next := reply{result: m.result}
	next.result.Progress = status.Progress
	barred := site == nil || r.whyEnded(now) != "" || whyUnable(site, r.scope) != ""
	switch {
	case status.State.Final():
		next.action, next.store, next.done = runapi.DropOutput, true, true
		if lost := lostOutput(status); lost != "" {
			next.result.Message = strings.TrimPrefix(status.Message+"; no output: "+lost, "; ")
		}
	case site == nil || r.gaveUp(now):
		next.done = true
	case status.State == runapi.Running:
		// A hub that was restored from a backup may have no ticket.
		next.result.Ticket, next.store = cmp.Or(m.Ticket, status.Ticket), m.Ticket == ""
		if !r.Cancelled.IsZero() {
			next.action = runapi.Cancel
		}
	case m.Ticket != "" && m.Ticket != status.Ticket:
		next.store, next.done = true, true
		next.result.Progress = runapi.Progress{
			State:   runapi.Lost,
			Message: "the site was told to start and has no record of the run: it was restored, or its leader changed at that moment",
		}
	case m.Ticket != "" && barred: // the order to start may still be on its way
		next.action = runapi.Cancel
	case m.Ticket == "" && (barred || r.halted || r.Held):
		next.done = true
	case status.State != runapi.Ready: // the image server reads the stored state
		next.action, next.result.State, next.store = runapi.Prepare, runapi.Preparing, len(r.Work.Images) > 0 && m.State != runapi.Preparing
	default:
		next.action, next.result.State, next.result.Ticket, next.store = runapi.Start, runapi.Running, status.Ticket, m.Ticket == ""
	}
	return next
}

// lostOutput says why a result has no output although a container ran, or returns "". An empty cell in the table of
// results would read as a Job that printed nothing.
func lostOutput(status *runapi.Status) (why string) {
	if len(status.Output) == 0 && !status.Started.IsZero() {
		return "the site no longer has it"
	}
	for _, o := range status.Output {
		if o.Text != "" {
			return ""
		}
		why = cmp.Or(why, o.Problem)
	}
	return why
}

func (r *run) phase(now time.Time) string {
	switch {
	case !r.Cancelled.IsZero():
		return runapi.PhaseCancelled
	case r.expired(cmp.Or(r.Finished, now)):
		return runapi.PhaseExpired
	case !r.Finished.IsZero():
		return runapi.PhaseDone
	case r.halted:
		return runapi.PhaseHalted
	case r.Held:
		return runapi.PhaseHeld
	}
	return runapi.PhaseRunning
}

// collectable returns the finished runs that are beyond the limits, counting from the newest.
func collectable(all []*run, now time.Time) (old []*run) {
	kept, results := 0, 0
	for _, r := range slices.Backward(all) {
		switch {
		case r.Finished.IsZero():
		case !r.Deleted.IsZero(), now.Sub(r.Finished) > keepFor, kept >= keepRuns, results >= keepResults:
			old = append(old, r)
		default:
			kept, results = kept+1, results+len(r.Sites)
		}
	}
	return old
}

func errNoRun(name string) error { return fmt.Errorf("there is no run %q", name) }
