package sim

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// judge is what a site says of its apps: one whose bundle or variables hold the text of Config.Bad has gone back to the last good one, if there was any. It is
// called with mu held.
func (t *site) judge(want *wire.Desired, now time.Time) []wire.AppStatus {
	var out []wire.AppStatus
	for _, a := range want.Apps {
		st := wire.AppStatus{Name: a.Name, Bundle: a.Bundle, Wanted: a.Bundle, State: wire.StateHealthy, Objects: 1, Since: now}
		if t.sim.fails(a) {
			st.State, st.Text = wire.StateDegraded, "simulated failure"
			if good := t.good[a.Name]; good != "" {
				st.State, st.Text, st.Bundle = wire.StateRolledBack, "rolled back: simulated failure", good
			}
		} else {
			t.good[a.Name] = a.Bundle
		}
		out = append(out, st)
	}
	return out
}

func (s *Sim) fails(a wire.App) bool {
	return s.cfg.Bad != "" && (s.blobs.holds(a.Bundle, s.cfg.Bad) || strings.Contains(fmt.Sprint(a.Variables), s.cfg.Bad))
}

// keepReleases is of how many releases a site keeps the bundles.
const keepReleases = 3

// keep notes which bundles are on the disk now. It is called with mu held.
func (t *site) keep(want *wire.Desired) {
	t.recent = append(t.recent, want)
	t.recent = t.recent[max(0, len(t.recent)-keepReleases):]
	stored := map[wire.Digest]bool{}
	for _, d := range t.recent {
		for _, a := range d.Apps {
			stored[a.Bundle] = true
		}
	}
	for _, digest := range t.good {
		stored[digest] = true
	}
	t.stored = stored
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
