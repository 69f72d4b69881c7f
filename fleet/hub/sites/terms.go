package sites

import (
	"maps"
	"reflect"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Terms say when a site may activate its assignment. The zero value means as soon as it is staged.
type Terms struct {
	Schedule *wire.Schedule  `json:"schedule,omitempty"`
	Gates    map[string]Gate `json:"gates,omitempty"` // by app, until the site has activated it
	// Jumps say, by app and oldest first, which releases the site has skipped. An undo to one of those has to wait.
	// Those of the app "" apply to apps without an entry.
	Jumps map[string][]Jump `json:"jumps,omitempty"`
	// Retries are, by app, the requests to try a rolled-back release again that the site has been sent.
	Retries map[string]Retry `json:"retries,omitempty"`
	// Origins are, by app, those of the changes since the site last accepted an assignment.
	Origins map[string]wire.Origin `json:"origins,omitempty"`
}

// Retry is a request that a site has been sent. The times are Unix seconds.
type Retry struct {
	RequestedAt int64 `json:"requestedAt"`
	SentAt      int64 `json:"sentAt"`
	// After is the site's last generation without the request.
	After int64 `json:"after"`
}

// Jump is a site's move from a release that it ran to a later one, without running those in between.
type Jump struct {
	From string `json:"from"` // "" if the site ran nothing before, or the hub does not know what
	To   string `json:"to"`
	// Staged is a release in between that the site may have activated while cut off. StagedBundle in a report proves it.
	Staged       string      `json:"staged,omitempty"`
	StagedBundle wire.Digest `json:"stagedBundle,omitempty"`
}

// Gate is what the hub has decided about an app that a site has not activated.
type Gate struct {
	Activation wire.Activation `json:"activation,omitempty"`
	// Back means that the assignment comes from an undo or from the revert of a halt.
	Back bool `json:"back,omitempty"`
}

// IsZero reports whether the terms restrict nothing.
func (t Terms) IsZero() bool {
	return t.Schedule == nil && len(t.Gates) == 0 && len(t.Jumps) == 0 && len(t.Retries) == 0 && len(t.Origins) == 0
}

// Equal reports whether two terms are the same.
func (t Terms) Equal(o Terms) bool {
	return maps.Equal(t.Gates, o.Gates) && maps.EqualFunc(t.Jumps, o.Jumps, slices.Equal) && maps.Equal(t.Retries, o.Retries) &&
		maps.Equal(t.Origins, o.Origins) && (t.Schedule == o.Schedule || reflect.DeepEqual(t.Schedule, o.Schedule))
}

// addTo puts the terms into a desired state that already has its apps.
func (t Terms) addTo(d *wire.Desired) {
	d.Schedule, d.Origins = t.Schedule, t.Origins
	for app, retry := range t.Retries {
		if d.Retries == nil {
			d.Retries = map[string]int64{}
		}
		d.Retries[app] = retry.RequestedAt
	}
	for app, gate := range t.Gates {
		switch i := slices.IndexFunc(d.Apps, func(a wire.App) bool { return a.Name == app }); {
		case gate.Activation == wire.ActivateInWindow:
		case i >= 0:
			d.Apps[i].Activation = gate.Activation
		case d.Removals == nil:
			d.Removals = map[string]wire.Activation{app: gate.Activation}
		default:
			d.Removals[app] = gate.Activation
		}
	}
}

// noteWaits counts the apps that a site has not activated into st.Apps, whose other counts are fresh. before are the counts prior to this report.
func noteWaits(st *api.SiteStatus, before api.AppCounts, apps []wire.AppStatus, now time.Time) {
	st.Apps.Staging, st.Apps.Staged = 0, 0
	for i := range apps {
		a := &apps[i]
		if a.State == wire.StatePending && (a.Wait.Running == wire.StateDegraded || a.Wait.Running == wire.StateFailed) {
			st.Apps.Pending-- // the wait for a new release must not hide that the running one is broken
			st.Apps.Failed++
		}
		switch {
		case a.State == wire.StateFailed || a.Wait.Reason == "":
		case a.Wait.Staged():
			st.Apps.Staged++
		default:
			st.Apps.Staging++
		}
	}
	if st.Apps.Staging+st.Apps.Staged < before.Staging+before.Staged {
		st.ActivatedAt = &metav1.Time{Time: now.UTC().Truncate(time.Second)}
	}
}

// noteHold records the hold in a report. A site's clock may be wrong, so the hold begins when the hub first hears of it.
func noteHold(st *api.SiteStatus, hold *wire.Hold, now time.Time) {
	if hold == nil {
		if st.Hold != nil {
			st.Hold, st.ActivatedAt = nil, &metav1.Time{Time: now.UTC().Truncate(time.Second)}
		}
		return
	}
	next := &api.SiteHold{Reason: hold.Reason, Since: &metav1.Time{Time: now.UTC().Truncate(time.Second)}}
	if st.Hold != nil {
		next.Since = st.Hold.Since
	}
	if !hold.Until.IsZero() {
		next.Until = &metav1.Time{Time: hold.Until.UTC().Truncate(time.Second)}
	}
	if old := st.Hold; old == nil || old.Reason != next.Reason || !old.Until.Equal(next.Until) {
		st.Hold = next
	}
}
