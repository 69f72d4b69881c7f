package channel

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// class says how the channel carries the requests for a path. Each end looks the class up by itself, so a changed row
// must still work against the older releases' row. The zero value is plain HTTP on a stream of its own.
type class struct {
	path string // with a trailing slash, a prefix

	call       bool  // a small POST needs no stream (calls.go)
	codedBytes int64 // if not 0, the documents are held in memory up to this size, and compressed (coding.go)

	bulk     bool // the response yields to other frames, and only bulkAtOnce are served at once
	transfer transferMode

	upgraded bool // the stream outlives the handshake, and carries bytes both ways
	paced    bool // the upgraded stream yields to other frames, and counts against the site's budgets
	app      bool // the upgraded stream takes one of appStreams instead of an ordinary slot
}

// transferMode says how a site's long request shares the uplink (transfers.go).
type transferMode int

const (
	download   transferMode = iota + 1 // the response counts against the site's budget
	upload                             // the request yields to other frames
	background                         // an upload that first waits for other transfers
)

// classes is searched in order.
var classes = []class{
	{path: wire.PathPoke, call: true},
	{path: wire.PathHello, call: true, codedBytes: wire.MaxHello},
	{path: wire.PathReport, call: true, codedBytes: wire.MaxReport},
	{path: wire.PathDesired, codedBytes: wire.MaxEnvelope},
	{path: wire.PathBlobs, bulk: true, transfer: download},
	{path: wire.PathBackups, bulk: true, transfer: upload},
	{path: wire.PathTelemetry, transfer: background},
	{path: wire.PathStreams, upgraded: true, paced: true, app: true},
	{path: wire.PathSessions + "tunnel", upgraded: true, paced: true},
	{path: wire.PathSessions, upgraded: true}, // a shell's keystrokes should not wait behind a download
}

func classOf(path string) class {
	for _, c := range classes {
		if path == c.path || (strings.HasSuffix(c.path, "/") && strings.HasPrefix(path, c.path)) {
			return c
		}
	}
	return class{}
}

// A request below wire.PathStreams or wire.PathSessions is upgraded and may then last for hours. Such streams must not
// take the slots, or the uplink, that control requests need.
const (
	appStreams = 1024 // at once, that one side serves below wire.PathStreams
	// handshakes of a site at once. Each takes one of the hub's streamsOfSite slots until the hub has read its path.
	handshakes = streamsOfSite / 2
	pacedBytes = 8 << 10
)

// budgets are a site's, for each direction. The hub has none: it sends as fast as the site reads.
type budgets struct{ in, out Budget }

// upgrade is what an upgraded stream has beyond an ordinary one.
type upgrade struct {
	budgets *budgets // nil if the stream is not paced
	closed  chan struct{}
	once    sync.Once
	// Each is used by one direction. A stream waits before its next transfer, not after its last, so that a short
	// exchange is not delayed.
	readAt, writeAt time.Time
	// mu guards both: the peer's answer can let the first message be written while the handshake's write still returns.
	mu sync.Mutex
}

func (s *stream) markUpgraded(path string) {
	u := &upgrade{closed: make(chan struct{})}
	if classOf(path).paced {
		u.budgets = s.conn.budgets
		s.bulk.Store(true)
	}
	s.conn.upgraded.Add(1)
	s.upgrade.Store(u)
}

// endUpgrade interrupts a Read, which yamux would leave waiting for the peer.
func (s *stream) endUpgrade(u *upgrade) {
	u.once.Do(func() {
		close(u.closed)
		s.conn.upgraded.Add(-1)
		_ = s.SetReadDeadline(time.Unix(1, 0))
	})
}

func (s *stream) Read(p []byte) (int, error) {
	u := s.upgrade.Load()
	if u == nil || u.budgets == nil {
		return s.receive(p)
	}
	return u.pace(&u.budgets.in, &u.readAt, p[:min(len(p), pacedBytes)], s.receive)
}

func (s *stream) sendPaced(p []byte) (int, error) {
	u := s.upgrade.Load()
	if u == nil || u.budgets == nil {
		return s.send(p)
	}
	return u.pace(&u.budgets.out, &u.writeAt, p, s.send)
}

func (u *upgrade) pace(b *Budget, next *time.Time, p []byte, transfer func([]byte) (int, error)) (int, error) {
	u.mu.Lock()
	wait := time.Until(*next)
	u.mu.Unlock()
	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-u.closed:
		}
	}
	n, err := transfer(p)
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	*next = now.Add(b.pay(n, now))
	return n, err
}

// serveUpgraded moves an app's stream from the peer's ordinary slots to those of its own kind.
func serveUpgraded(w http.ResponseWriter, r *http.Request, st *servedStream) {
	if p := st.peer; classOf(r.URL.Path).app {
		if p.appStreams.Add(1) > appStreams {
			p.appStreams.Add(-1)
			problem(w, http.StatusTooManyRequests, fmt.Errorf("the site has %d streams open already", appStreams))
			return
		}
		st.closed = func() { p.appStreams.Add(-1) }
		p.put()
	}
	if st.conn.budgets == nil { // the site may begin its next handshake, however long the handler takes
		w.WriteHeader(http.StatusProcessing)
	}
	st.markUpgraded(r.URL.Path)
	st.peer.handler.ServeHTTP(w, r)
}

// roundTripUpgraded sends the handshake of a stream. A transport is cheap, and this one has to know the path.
func roundTripUpgraded(r *http.Request, open func(host string) (*stream, error)) (*http.Response, error) {
	return transport(func(host string) (*stream, error) {
		st, err := open(host)
		if err == nil {
			st.markUpgraded(r.URL.Path)
		}
		return st, err
	}).RoundTrip(r)
}

func (c *Client) roundTripUpgraded(r *http.Request) (*http.Response, error) {
	select {
	case c.handshakes <- struct{}{}:
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	release := sync.OnceFunc(func() { <-c.handshakes })
	defer release()
	r = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(int, textproto.MIMEHeader) error { release(); return nil },
	}))
	return roundTripUpgraded(r, func(string) (*stream, error) { return c.open() })
}

// Streams opens streams to the sites that are connected here: http://SITE/v1/streams/NAME. Errors: ErrOffline.
func (l *Listener) Streams() http.RoundTripper { return listenerStreams{l} }

type listenerStreams struct{ l *Listener }

func (t listenerStreams) RoundTrip(r *http.Request) (*http.Response, error) {
	if !classOf(r.URL.Path).upgraded {
		return nil, errors.New("the path is not one of a stream")
	}
	// The site enforces its own limit. This one bounds what waits for a site that has stopped answering.
	if s := t.l.session(r.URL.Hostname()); s != nil && s.conn.upgraded.Load() >= 3*appStreams {
		return nil, fmt.Errorf("site %s: %w", s.site, errTooMany)
	}
	return roundTripUpgraded(r, t.l.open)
}
