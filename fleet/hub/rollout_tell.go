package hub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

const (
	// mostTold is how many sites are told between two looks, and for how many the word may be on its way: all of those begin even if a hold comes now.
	mostTold = 1000
	// onItsWayFor is after how long a site that has not heard is no longer waited for.
	onItsWayFor = 10 * time.Second
)

// room is how many more sites a rollout may tell now. Rows are written much faster than sites hear of them: without a bound thousands would
// begin with a release long after it was held. What goes back, or to all at once, does not wait.
func (w *rollouts) room(p rollout.Policy) int {
	if p.Undo || p.Immediate {
		return mostTold
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	room, since := mostTold, time.Now().Add(-onItsWayFor)
	for _, s := range w.seats {
		if s.reachable && s.unheard && s.toldAt.After(since) {
			room--
		}
	}
	return max(room, 0)
}

// tell gives sites a rollout's release.
func (w *rollouts) tell(ctx context.Context, client *objects.Client, r *rolling, names []string, which []int) error {
	if len(which) == 0 {
		return nil
	}
	if room := w.room(r.policy); len(which) > room {
		w.wake()
		if room == 0 {
			return nil
		}
		which = which[:room]
	}
	chosen := make(map[string]bool, len(which))
	for _, i := range which {
		chosen[names[i]] = true
	}
	wants, err := w.p.releases.tell(ctx, func() (map[string]want, error) { return w.wantsNow(ctx, client, r, chosen) })
	if err != nil {
		return fmt.Errorf("rollout %s: %w", r.name, err)
	}
	now := time.Now().UTC().Truncate(time.Second)
	w.mu.Lock()
	for name, got := range wants {
		s := w.seats[name]
		if s == nil {
			continue
		}
		next := *s // of others' stands nothing changes
		next.release, next.apart, next.toldAt = got.release, got.apart, now
		next.stands = append([]stand(nil), s.stands...)
		for i, a := range w.active {
			if i < len(next.stands) {
				next.stands[i].told = a.toldBy(got.release, got.apart)
			}
		}
		w.seats[name] = &next
	}
	w.mu.Unlock()
	for name := range wants {
		delete(chosen, name)
		w.touch(name) // what they say is read with the next look
	}
	for name := range chosen {
		w.touch(name) // it has changed, or the rollout has
	}
	return nil
}

// wantsNow is what the chosen sites are to run. It is asked when nothing else can be released or told: since the rollout decided, a push may have been
// waited for, with all that people did meanwhile to the rollout and to sites. What is not wanted any more is decided anew with the next look.
func (w *rollouts) wantsNow(ctx context.Context, client *objects.Client, r *rolling, chosen map[string]bool) (map[string]want, error) {
	if now, err := w.stillWanted(ctx, client, r); err != nil || !now {
		return nil, err
	}
	wants := make(map[string]want, len(chosen))
	release, apart, _ := w.approved()
	err := w.p.sites.EachSeat(ctx, chosen, func(s *sites.Seat) {
		if s.Pin != "" || s.Suspend || s.Phase == api.PhaseRevoked {
			return
		}
		at := want{s.Release, s.Apart, w.gives(s, r)}
		if at.release == "" && len(at.apart) == 0 { // a new shop is to have the apps of other rollouts too
			at.release, at.apart = release, apart
		}
		at.release, at.apart = r.after(at.release, at.apart)
		wants[s.Site] = at
	})
	return wants, err
}

// gives is when rollouts have brought a site something new, with the one that does so now; nil is what brings a site what is approved. One that had nothing
// gets something of all that are done.
func (w *rollouts) gives(s *sites.Seat, now *rolling) sites.Times {
	w.mu.Lock()
	defer w.mu.Unlock()
	given, first := sites.Times{}, s.Release == "" && len(s.Apart) == 0
	for _, r := range w.active {
		for _, name := range append([]string{r.name}, r.from...) {
			if at, ok := s.Given[name]; ok {
				given[name] = at
			}
		}
		if now != nil && r.name == now.name || first && r.status.State == rollout.Done {
			given[r.name] = time.Now().Unix()
		}
	}
	return given
}

// asKnownTo is the rollout as a site knows it. One that is away still has the name of the rollout before, if this one goes on from that: it was told all the
// same, and may be away for that very reason.
func (r *rolling) asKnownTo(s *sites.Seat) *rolling {
	if s.Phase == api.PhaseConnected || r.policy.Undo || r.toldBy(s.Release, s.Apart) {
		return r
	}
	for _, name := range r.from {
		before := *r
		if before.spec.Release = releaseIn(name); before.toldBy(s.Release, s.Apart) {
			return &before
		}
	}
	return r
}

// given is when the rollout, or one that it goes on from, brought a site something new.
func (r *rolling) given(s *sites.Seat) time.Time {
	for _, name := range append([]string{r.name}, r.from...) {
		if at, ok := s.Given[name]; ok {
			return time.Unix(at, 0)
		}
	}
	return time.Time{}
}

// releaseIn is the release in the name of a rollout; see course.name.
func releaseIn(name string) string {
	number, _, _ := strings.Cut(strings.TrimPrefix(name, "r-"), "-")
	return "r-" + number
}

// stillWanted tells whether a rollout is the newest, and steered as it was when it decided.
func (w *rollouts) stillWanted(ctx context.Context, client *objects.Client, r *rolling) (bool, error) {
	o, err := client.Resource(objects.Rollouts).Get(ctx, r.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look at it again: %w", err)
	}
	now, err := rollingOf(o)
	if err != nil || now == nil {
		return false, err
	}
	newest, _ := numberOf(w.p.releases.ready)
	return newest <= r.number && now.spec.Undo == r.spec.Undo && r.policy.Same(w.policyOf(now)), nil
}

// takeBack tells sites what was approved before that were told a rollout, and had not heard of it when it halted: they were off, and would begin with it
// when they open. When it is resumed they are told again. What they are told since, because somebody changed them, is meant so.
func (w *rollouts) takeBack(ctx context.Context, client *objects.Client, i int, r *rolling) error {
	chosen := map[string]bool{}
	w.mu.Lock()
	halted := r.status.Since
	for name, s := range w.seats {
		if s.unheard && !s.held && s.stands[i].told && !s.toldAt.After(halted) {
			chosen[name] = true
		}
	}
	before := *r
	before.spec.Undo, before.policy.Undo = r.previous, true
	before.back = w.backOf(&before)
	w.mu.Unlock()
	// Before the first release of all there was nothing.
	if len(chosen) == 0 || r.previous == "" && r.spec.Apps == nil || r.previous != "" && !w.p.releases.isKnown(r.previous) {
		return nil
	}
	wants, err := w.p.releases.tell(ctx, func() (map[string]want, error) {
		now, err := w.stillWanted(ctx, client, r)
		if err != nil || !now {
			return nil, err
		}
		wants, at := map[string]want{}, w.p.releases.bundlesAt(ctx)
		var errs []error
		err = w.p.sites.EachSeat(ctx, chosen, func(s *sites.Seat) {
			if s.Accepted >= s.Generation || s.ToldAt.After(halted) || !r.asKnownTo(s).toldBy(s.Release, s.Apart) || s.Pin != "" || s.Suspend || s.Phase == api.PhaseRevoked {
				return
			}
			release, apart := before.after(s.Release, s.Apart)
			back := want{release: release, apart: apart}
			loses, err := back.loses(s, at)
			if err == nil && !loses {
				wants[s.Site] = back
			}
			errs = append(errs, err)
		})
		return wants, errors.Join(append(errs, err)...)
	})
	if err != nil {
		return fmt.Errorf("rollout %s: keep it from sites that are off: %w", r.name, err)
	}
	for name := range wants {
		w.touch(name)
	}
	if len(wants) > 0 {
		w.p.log.Info("sites that had not heard of what was halted will not", "rollout", r.name, "sites", len(wants))
	}
	return nil
}

// loses tells whether a site runs an app that it would not have any more: one that came with a release which was not approved yet.
func (w want) loses(s *sites.Seat, at func(release string) (bundles, error)) (bool, error) {
	for _, st := range s.States {
		had, err := at(w.of(st.App))
		if err != nil || len(had[st.App]) == 0 {
			return true, err
		}
	}
	return false, nil
}
