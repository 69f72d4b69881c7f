package devices

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

var (
	errNotLeader = errors.New("this server does not lead")
	errNotLoaded = errors.New("this node has not read the site's Devices yet")
)

// Local returns the twins of the devices that this node drives.
func (s *Service) Local() (local []Twin) {
	s.mu.Lock()
	twins := slices.Collect(maps.Values(s.twins))
	s.mu.Unlock()
	now := time.Now()
	for _, t := range twins {
		local = append(local, t.view(s.cfg.Node, now))
	}
	return local
}

// List returns the twins of all devices of the site, those with problems first. It needs no quorum.
func (s *Service) List(ctx context.Context) ([]Twin, error) {
	s.mu.Lock()
	plans, loaded := s.plans, s.loaded()
	s.mu.Unlock()
	if !loaded {
		return nil, errNotLoaded
	} else if len(plans) == 0 {
		return nil, nil
	}
	var others []Twin
	if s.cfg.Role() != Leader || slices.ContainsFunc(slices.Collect(maps.Values(plans)), func(p *plan) bool { return p.serial() != nil }) {
		others = s.cfg.Others(ctx) // first, so that the wait for a dead node does not age the local twins
	}
	driven := make(map[string]Twin, len(plans))
	for _, t := range append(s.Local(), others...) {
		if other, twice := driven[t.Name]; !twice || t.better(other) {
			driven[t.Name] = t
		}
	}
	all := make([]Twin, 0, len(plans))
	for name, p := range plans {
		t, ok := driven[name]
		if !ok {
			t = undriven(p, time.Now())
		}
		all = append(all, t)
	}
	problemsFirst(all)
	return all, nil
}

// better chooses between the twins of two servers that both read a device: the one that hears from it.
func (t Twin) better(other Twin) bool { return t.lastRead().After(other.lastRead()) }

func (t Twin) lastRead() (last time.Time) {
	for _, r := range t.Reported {
		if r.Quality == Good && r.Time.After(last) {
			last = r.Time
		}
	}
	return last
}

// undriven returns the stored status of a device that no node answers for, with all values bad.
func undriven(p *plan, now time.Time) Twin {
	t := newTwin(p, p.status, now)
	t.expire(now.Add(-commandLife), now) // the missing driver may have sent what would otherwise expire
	switch port := p.serial(); {
	case port == nil: // a server takes over within seconds
	case port.Node != "":
		t.wasSilent, t.silence = true, fmt.Errorf("node %s, which has the serial port, is down or not part of the site", port.Node)
	default:
		t.wasSilent, t.silence = true, fmt.Errorf("no node that answers has %s", port.Port)
	}
	return t.view("", now)
}

// Known is like List, but asks nobody: for a device that another node drives it returns the stored status, which may be
// out of date.
func (s *Service) Known() []Twin {
	all := s.Local()
	s.mu.Lock()
	for name, p := range s.plans {
		if s.twins[name] == nil && p.status.State != "" {
			all = append(all, Twin{Name: name, Model: p.spec.Model, Status: p.status})
		}
	}
	s.mu.Unlock()
	problemsFirst(all)
	return all
}

// Declared reports whether the site has a Device.
func (s *Service) Declared() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.plans) > 0
}
