package reach

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/hub/access"
)

// Limits of requests that are open at once. A channel has streams for more than perSite, so that control always finds one.
const (
	perUser = 256
	perSite = 128
	inAll   = 2000
)

// Causes for which a session ends before its connection does.
var (
	errDrained = errors.New("the hub stops")
	errRevoked = errors.New("the right to this session has ended")
	errBusy    = errors.New("too many requests at once")
)

// session is one request while it is open.
type session struct {
	id         string
	user, site string
	rest       string // of the path
	role       access.Role
	teams      string      // the value of headerTeams
	still      func() bool // tells whether its right still stands
	cancel     context.CancelCauseFunc
	began      time.Time
}

// sessions are those that are open.
type sessions struct {
	mu      sync.Mutex
	open    map[*session]struct{}
	users   map[string]int
	sites   map[string]int
	drained bool
}

func newSessions() *sessions {
	return &sessions{open: map[*session]struct{}{}, users: map[string]int{}, sites: map[string]int{}}
}

func (s *sessions) enter(x *session) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.drained:
		return errDrained
	case len(s.open) >= inAll, s.users[x.user] >= perUser, s.sites[x.site] >= perSite:
		return errBusy
	}
	s.open[x] = struct{}{}
	s.users[x.user]++
	s.sites[x.site]++
	return nil
}

func (s *sessions) leave(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, x)
	for counts, key := range map[*map[string]int]string{&s.users: x.user, &s.sites: x.site} {
		if (*counts)[key]--; (*counts)[key] == 0 {
			delete(*counts, key)
		}
	}
}

func (s *sessions) list() []*session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*session, 0, len(s.open))
	for x := range s.open {
		out = append(out, x)
	}
	return out
}

// drain ends all, and lets no more in.
func (s *sessions) drain() {
	s.mu.Lock()
	s.drained = true
	s.mu.Unlock()
	for _, x := range s.list() {
		x.cancel(errDrained)
	}
}

// recheck ends those whose right is gone.
func (s *sessions) recheck() {
	for _, x := range s.list() {
		if !x.still() {
			x.cancel(errRevoked)
		}
	}
}

// reads remembers who looked at what, so that the audit log tells it once in a while and not for every request.
type reads struct {
	mu   sync.Mutex
	last map[[2]string]time.Time
}

const (
	readsEvery = 10 * time.Minute
	mostReads  = 10_000
)

func (r *reads) first(user, site string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := [2]string{user, site}
	if now.Sub(r.last[key]) < readsEvery {
		return false
	}
	if r.last == nil || len(r.last) >= mostReads {
		r.last = map[[2]string]time.Time{}
	}
	r.last[key] = now
	return true
}
