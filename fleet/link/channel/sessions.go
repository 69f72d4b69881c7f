package channel

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Session tells about one site that is connected.
type Session struct {
	Site      string     `json:"site"`
	Hello     wire.Hello `json:"hello"`
	Since     time.Time  `json:"since"`
	LastHeard time.Time  `json:"lastHeard"`
	In        int64      `json:"bytesIn"` // what the streams carried, without TLS and TCP
	Out       int64      `json:"bytesOut"`
}

// Client sends requests to a site: http://SITE/v1/poke. They fail with ErrOffline when it is not connected here.
func (l *Listener) Client() *http.Client { return &http.Client{Transport: l.transport} }

// Connected is how many sites are connected here.
func (l *Listener) Connected() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sessions)
}

// Online tells whether a site is connected here.
func (l *Listener) Online(site string) bool { return l.session(site) != nil }

// LastHeard is when a site was heard of last; zero when it is not connected here.
func (l *Listener) LastHeard(site string) time.Time {
	if s := l.session(site); s != nil {
		return s.conn.lastHeard()
	}
	return time.Time{}
}

// Sessions lists the sites that are connected here, by name.
func (l *Listener) Sessions() []Session {
	var out []Session
	for _, s := range l.all() {
		out = append(out, Session{Site: s.site, Hello: s.hello, Since: s.since, LastHeard: s.conn.lastHeard(), In: s.conn.in.Load(), Out: s.conn.out.Load()})
	}
	slices.SortFunc(out, func(a, b Session) int { return strings.Compare(a.Site, b.Site) })
	return out
}

// Check asks a site for a sign of life, and ends its session when none comes within the time: a line may be cut without a word, and on an
// idle one that is noticed only after Silence.
func (l *Listener) Check(site string, within time.Duration) {
	s := l.session(site)
	if s == nil {
		return
	}
	answer := make(chan error, 1)
	go func() {
		answer <- s.mux.use(func(mux *yamux.Session) error {
			_, err := mux.Ping()
			return err
		})
	}()
	select {
	case err := <-answer:
		if err == nil {
			return
		}
	case <-time.After(within):
	}
	_ = s.conn.Close()
	<-s.gone
}

// Poke tells a site that there is a new generation. A site that does not hear it asks with its next hello.
func (l *Listener) Poke(ctx context.Context, site string, generation int64) error {
	body := `{"generation":` + strconv.FormatInt(generation, 10) + `}`
	if s := l.session(site); s != nil && s.conn.calls != nil {
		reply, err := s.conn.calls.call(ctx, wire.PathPoke, []byte(body))
		if err == nil && (reply.status == http.StatusTooManyRequests || reply.status >= http.StatusInternalServerError) {
			return fmt.Errorf("site %s has not taken the poke: status %d", site, reply.status) // a stream would have been cut
		}
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+site+wire.PathPoke, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("User-Agent", "")
	st, err := l.open(site)
	if err != nil {
		return err
	}
	answer, err := roundTripSmall(st, r)
	if err != nil {
		return err
	}
	st.conn.corked.Add(1) // the close goes with the answer to the hello that follows
	defer st.conn.corked.Add(-1)
	return answer.Body.Close()
}

// Close ends the session of a site, which is told why, and which will not come back by itself: its certificate was revoked.
func (l *Listener) Close(site, reason string) {
	s := l.session(site)
	if s == nil {
		return
	}
	done := make(chan struct{})
	go func() { s.close(closeRevoked, reason); close(done) }()
	select {
	case <-done:
	case <-time.After(time.Second): // whoever does not want to hear it
	}
	_ = s.conn.Close()
	<-s.gone
}

// Drain ends all sessions before a planned stop. Each site is told its own moment within over at which to come back.
func (l *Listener) Drain(ctx context.Context, over time.Duration) {
	l.mu.Lock()
	l.stopped = true
	l.mu.Unlock()
	var wg sync.WaitGroup
	slots := make(chan struct{}, 64)
	for _, s := range l.all() {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			done := make(chan struct{})
			go func() {
				defer close(done)
				s.close(closeReconnect, strconv.Itoa(1+rand.IntN(max(1, int(over.Seconds())))))
			}()
			select {
			case <-done:
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			_ = s.conn.Close()
		})
	}
	wg.Wait()
}

// Stop ends everything and waits for it.
func (l *Listener) Stop() {
	l.mu.Lock()
	l.stopped = true
	l.mu.Unlock()
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	for _, s := range l.all() {
		_ = s.conn.Close()
	}
	l.running.Wait()
	l.server.Close()
	l.transport.CloseIdleConnections()
}
