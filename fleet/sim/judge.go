package sim

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// judge is what a site says of its apps: one whose bundle or variables hold the text of Config.Bad has gone back to the last good one, if there was any. It is
// called with mu held.
func (t *site) judge(want *wire.Desired, now time.Time) []wire.AppStatus {
	out := make([]wire.AppStatus, 0, len(want.Apps))
	for _, a := range want.Apps {
		st := wire.AppStatus{Name: a.Name, Bundle: a.Bundle, Wanted: a.Bundle, State: wire.StateHealthy, Objects: 1, Since: now}
		if t.sim.fails(a) {
			st.State, st.Text = wire.StateDegraded, t.sim.failure(a.Name)
			st.Facts = wire.AppFacts{Stated: true, StoppedTrade: t.sim.cfg.Verdicts}
			if good := t.good[a.Name]; good != "" {
				st.State, st.Bundle, st.Facts.Rollback = wire.StateRolledBack, good, wire.RolledBackFully
				st.Text = statustext.App{Rollback: st.Facts.Rollback, Reason: st.Text}.Format()
			}
		} else {
			t.good[a.Name] = a.Bundle
		}
		out = append(out, st)
	}
	return out
}

func (s *Sim) fails(a wire.App) bool {
	if s.cfg.Bad == "" {
		return false
	}
	for _, value := range a.Variables {
		if text, ok := value.(string); ok && strings.Contains(text, s.cfg.Bad) {
			return true
		}
	}
	return s.blobs.holds(a.Bundle, s.cfg.Bad)
}

// keepReleases is of how many releases a site keeps the bundles.
const keepReleases = 3

// keep notes which bundles are on the disk now. It is called with mu held.
func (t *site) keep(want *wire.Desired) {
	bundles := make([]wire.Digest, len(want.Apps))
	for i, a := range want.Apps {
		bundles[i] = a.Bundle
	}
	t.recent = append(t.recent, bundles)
	t.recent = slices.Delete(t.recent, 0, max(0, len(t.recent)-keepReleases))
}

// missing returns the apps whose bundles are not on the disk, and the bundle that the site has of each app.
func (t *site) missing(want *wire.Desired) (missing map[wire.Digest]wire.App, had map[string]wire.Digest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	missing, had = map[wire.Digest]wire.App{}, map[string]wire.Digest{}
	if t.now != nil {
		for _, a := range t.now.Apps {
			had[a.Name] = a.Bundle
		}
	}
	stored := slices.AppendSeq(slices.Concat(t.recent...), maps.Values(t.good))
	for _, a := range want.Apps {
		if !slices.Contains(stored, a.Bundle) {
			missing[a.Bundle] = a
		}
	}
	return missing, had
}

// holds tells whether a bundle holds a text.
func (c *blobCache) holds(d wire.Digest, text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes.Contains(c.data[d], []byte(text))
}

// run keeps the site's connection, but for the time for which its line is cut.
func (t *site) run(ctx context.Context) {
	for ctx.Err() == nil {
		inner, hangUp := context.WithCancel(ctx)
		t.mu.Lock()
		t.hangUp = hangUp
		mended := t.mended
		t.mu.Unlock()
		if mended == nil {
			_ = t.client.Run(inner, func() {}) // ends with its context
		} else {
			select {
			case <-mended:
			case <-ctx.Done():
			}
		}
		hangUp()
	}
}

func (t *site) cut() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mended == nil {
		t.mended = make(chan struct{})
		if t.hangUp != nil {
			t.hangUp()
		}
	}
}

func (t *site) mend() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mended != nil {
		close(t.mended)
		t.mended = nil
	}
}

// Cut cuts the lines of every nth site. Mend mends them all.
func (s *Sim) Cut(nth int) (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, t := range s.sites {
		if i%nth == 0 {
			t.cut()
			count++
		}
	}
	return count
}

// Mend mends all lines that were cut.
func (s *Sim) Mend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.sites {
		t.mend()
	}
}

// Progress is how far a release has come at the sites themselves.
type Progress struct {
	Accepted     int
	LastAccepted time.Time
}

// Progress returns that of a release which sites are told as a whole, not app by app.
func (s *Sim) Progress(release string) Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.releases[release]; p != nil {
		return Progress{p.accepted, p.last}
	}
	return Progress{}
}

// LastBad is when a site has last accepted an app that fails; zero when none has.
func (s *Sim) LastBad() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastBad
}

// Running counts sites by the bundle of an app that they really run.
func (s *Sim) Running(app string) map[wire.Digest]int {
	s.mu.Lock()
	all := append([]*site(nil), s.sites...)
	s.mu.Unlock()
	out := map[wire.Digest]int{}
	for _, t := range all {
		t.mu.Lock()
		for _, a := range t.apps {
			if a.Name == app {
				out[a.Bundle]++
			}
		}
		t.mu.Unlock()
	}
	return out
}
