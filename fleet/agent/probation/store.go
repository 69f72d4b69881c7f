package probation

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keySuspects                     = "suspects"
	suspectsFormat versioned.Format = 1
)

// store keeps the state in one record, so that a power cut leaves no decision half made. From the state it derives a
// records.Probation for each app, which the worker, backups and version 0.4 read.
type store struct {
	kv    records.KV
	epoch uint64

	state
	releases map[string]*wire.App // by key

	// What the datastore has:
	data       []byte
	revision   int64
	probations map[string]records.Probation
	kept       map[string]*wire.App
}

type storedState struct {
	state
	Epoch uint64 `json:"epoch"`
}

// IsUndo reports whether the active release of an app has replaced one that a person has undone or reverted.
func IsUndo(ctx context.Context, kv records.KV, app, key string) (bool, error) {
	data, _, err := kv.Get(ctx, keySuspects)
	if err != nil {
		return false, fmt.Errorf("read the undone releases: %w", err)
	}
	var stored state
	readable := wire.Unmarshal(data, &stored) == nil // a damaged record counts as empty, as it does for the judge
	undone, known := stored.Undone[app]
	return readable && known && undone != key, nil
}

func load(ctx context.Context, kv records.KV, epoch uint64) (*store, error) {
	data, revision, err := kv.Get(ctx, keySuspects)
	if err == nil {
		err = suspectsFormat.Check("the record of suspect releases", data)
	}
	if err != nil {
		return nil, err
	}
	var stored storedState
	err = wire.Unmarshal(data, &stored)
	if err != nil || !stored.valid() { // a damaged record must block no fix
		stored = storedState{}
	}
	if stored.Epoch > epoch {
		return nil, records.ErrDeposed
	}
	s := &store{kv: kv, epoch: epoch, state: stored.state, data: data, revision: revision, probations: map[string]records.Probation{}}
	s.kept, err = records.SuspectReleases(ctx, kv)
	if err != nil {
		return nil, err
	}
	s.releases = maps.Clone(s.kept)
	probations, err := records.Probations(ctx, kv)
	if err != nil {
		return nil, err
	}
	for _, p := range probations {
		s.probations[p.App] = *p
		if !p.Derived || len(s.chain(p.App)) == 0 {
			s.adopt(*p)
		}
	}
	for _, c := range s.Changes {
		if s.probations[c.App].App == "" || (c.From != "" && s.releases[c.From] == nil) {
			s.drop(s.chain(c.App)...)
		}
	}
	return s, nil
}

func (s *state) valid() bool {
	return !slices.Contains(s.Suspects, nil) && !slices.Contains(s.Changes, nil) &&
		!slices.ContainsFunc(s.Changes, func(c *change) bool { return s.suspectOf(c) == nil })
}

// adopt takes over a record that version 0.4 has written, or that comes from a backup.
func (s *store) adopt(p records.Probation) {
	s.drop(s.chain(p.App)...)
	like := suspect{Push: p.Group, Standing: running}
	if p.RolledBack() {
		like.Standing, like.Reason = failed, p.Failure
	}
	s.add(&change{
		App: p.App, From: s.keep(p.Before), To: p.Key, Bundle: p.Bundle, Progress: p.Progress, Since: p.Since,
		Passed: p.Passed, Activated: p.RolledBack(),
	}, like)
}

// keep remembers a release, which may be nil, and returns its key. Its secrets may have been sealed anew.
func (s *store) keep(release *wire.App) string {
	key := records.KeyOf(release)
	if release != nil && (s.releases[key] == nil || !bytes.Equal(s.releases[key].Secrets, release.Secrets)) {
		s.releases[key] = release
	}
	return key
}

// probation derives the record of an app from its last change.
func (s *store) probation(last *change) records.Probation {
	first, undone := last, s.undone(last.App)
	if len(undone) > 0 {
		first = undone[0]
	}
	suspect := s.suspectOf(first)
	p := records.Probation{
		App: last.App, Before: s.releases[first.From], Key: last.To, Bundle: last.Bundle, Progress: last.Progress,
		Since: first.Since, Group: strconv.Itoa(suspect.ID), Passed: last.Passed, Derived: true,
	}
	if len(undone) > 0 || suspect.Standing == failed {
		p.Failure, p.Tentative = suspect.Reason, suspect.Standing != failed
		p.RunsJobs = p.Tentative && suspect.RunsJobs
	}
	return p
}

// save writes what has changed. After an error the store has to be loaded again.
func (s *store) save(ctx context.Context) error {
	needed := map[string]bool{}
	for _, c := range s.Changes {
		needed[c.From] = true
		needed[c.To] = needed[c.To] || s.suspectOf(c).Standing != failed
	}
	maps.DeleteFunc(s.releases, func(key string, _ *wire.App) bool { return !needed[key] })
	for _, write := range []func(context.Context) error{s.addReleases, s.saveProbations, s.saveState, s.dropReleases} {
		err := write(ctx)
		if err != nil {
			return fmt.Errorf("record the suspect releases: %w", err)
		}
	}
	return nil
}

func (s *store) addReleases(ctx context.Context) error {
	for key, release := range s.releases {
		if s.kept[key] == release {
			continue
		}
		err := records.WriteSuspectRelease(ctx, s.kv, release)
		if err != nil {
			return err
		}
		s.kept[key] = release
	}
	return nil
}

func (s *store) dropReleases(ctx context.Context) error {
	for key := range s.kept {
		if s.releases[key] != nil {
			continue
		}
		err := records.DeleteSuspectRelease(ctx, s.kv, key)
		if err != nil {
			return err
		}
		delete(s.kept, key)
	}
	return nil
}

// saveProbations precedes saveState, so an app without a record is one that was let go, perhaps by version 0.4.
func (s *store) saveProbations(ctx context.Context) error {
	latest := s.latest()
	for app, last := range latest {
		p := s.probation(last)
		if p == s.probations[app] {
			continue
		}
		err := p.Write(ctx, s.kv, s.epoch)
		if err != nil {
			return err
		}
		s.probations[app] = p
	}
	for app, p := range s.probations {
		if latest[app] != nil {
			continue
		}
		err := p.Delete(ctx, s.kv, s.epoch)
		if err != nil {
			return err
		}
		delete(s.probations, app)
	}
	return nil
}

func (s *store) saveState(ctx context.Context) error {
	data, err := suspectsFormat.Marshal(storedState{s.state, s.epoch})
	if err != nil || bytes.Equal(data, s.data) || (s.data == nil && len(s.Changes)+len(s.Undone) == 0) {
		return err
	}
	written, err := s.kv.Put(ctx, keySuspects, data, s.revision)
	if err != nil {
		return err
	}
	if !written {
		return records.ErrOvertaken
	}
	s.data, s.revision, err = s.kv.Get(ctx, keySuspects)
	if err == nil && !bytes.Equal(data, s.data) {
		return records.ErrOvertaken
	}
	return err
}
