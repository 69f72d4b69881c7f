package agent_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/staging"
)

// pauses reports whether a set of a role is paused.
func (f *fakeStager) pauses(role staging.Role) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.sets, func(s staging.Set) bool { return s.Role == role && s.Paused })
}

func TestWhichDownloadsWaitForTheMainLink(t *testing.T) {
	s, f := openShop(t, 2), &fakeStager{missing: map[string]staging.Progress{"till:1": {}, "till:2": {Paused: true}}}
	s.stager = f
	s.uplink = func() *settings.Uplink { return &settings.Uplink{MeteredAddresses: settings.List{"127.0.0.0/8, ::1"}} }
	s.restart(0, 0)
	first := s.hub.Push(t, s.name, nil, s.runs("1", time.Minute))
	s.awaitNote(s.boxes[1], "the site is on its backup link")
	if s.awaitImages(f, staging.Staging, "till:1"); f.pauses(staging.Staging) {
		t.Error("a new site waits for its first release")
	}
	f.set("till:1", staging.Progress{Complete: true})
	s.pods("till:1", 1)
	s.applied(first)

	s.hub.Push(t, s.name, nil, s.runs("2", time.Minute))
	s.eventually("the pause is reported", func() bool {
		st, _ := s.hub.State(s.name, "pos")
		return st.Wait.Paused && st.State == wire.StatePending
	})
	if !f.pauses(staging.Staging) || f.pauses(staging.Current) {
		t.Error("want only the next release paused")
	}
	s.hub.SetSchedule(nil, map[string]wire.Activation{"pos": wire.ActivateNow})
	s.hub.Push(t, s.name, nil, s.runs("2", time.Minute))
	s.eventually("an override ends the pause", func() bool { return !f.pauses(staging.Staging) })
}
