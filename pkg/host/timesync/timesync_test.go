package timesync_test

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/host/timesync"
)

// machine is a clock that can be set, and a source for others.
type machine struct {
	name string
	mu   sync.Mutex
	off  time.Duration // from the real time
	sets int
	// slews counts how many times it was told to run faster or slower, which it has done at once.
	slews int
	err   error
	away  bool
	kept  bool
	ntp   bool
}

func (m *machine) now() time.Time { m.mu.Lock(); defer m.mu.Unlock(); return time.Now().Add(m.off) }
func (m *machine) set(to time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		m.off, m.sets = time.Until(to), m.sets+1
	}
	return m.err
}
func (m *machine) isKept() bool { m.mu.Lock(); defer m.mu.Unlock(); return m.kept }
func (m *machine) slew(by time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.off, m.slews = m.off+by, m.slews+1
	return nil
}
func (m *machine) change(f func()) { m.mu.Lock(); defer m.mu.Unlock(); f() }
func (m *machine) setCount() int   { m.mu.Lock(); defer m.mu.Unlock(); return m.sets }
func (m *machine) slewCount() int  { m.mu.Lock(); defer m.mu.Unlock(); return m.slews }

// view is one machine as another asks it.
type view struct{ of, by *machine }

func (v view) Name() string { return v.of.name }
func (v view) Ask(context.Context) (timesync.Sample, error) {
	v.of.mu.Lock()
	kept, away, ntp := v.of.kept, v.of.away, v.of.ntp
	v.of.mu.Unlock()
	if away {
		return timesync.Sample{}, errors.New("away")
	}
	return timesync.Sample{Offset: v.of.now().Sub(v.by.now()), Bound: 10 * time.Millisecond, Kept: kept, NTP: ntp}, nil
}

func start(t *testing.T, m *machine, others ...*machine) *timesync.Watcher {
	w := timesync.New(timesync.Config{
		Sources: func() (out []timesync.Source) {
			for _, o := range others {
				out = append(out, view{o, m})
			}
			return out
		},
		Built: time.Now().Add(-90 * days), Now: m.now, Set: m.set, Slew: m.slew, Synchronised: m.isKept,
	}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- w.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return w
}

func TestABoxThatBootsIn1970(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := &machine{name: "b", away: true}
		m := &machine{name: "a", off: -30 * year}
		w := start(t, m, other)
		time.Sleep(time.Minute)
		if m.setCount() != 0 {
			t.Fatal("set by nobody's word")
		}
		other.change(func() { other.away = false }) // the LAN comes up
		time.Sleep(10 * sec)
		if off := time.Until(m.now()); m.setCount() != 1 || off.Abs() > sec {
			t.Fatalf("set %d times, off by %v", m.setCount(), off)
		}
		time.Sleep(hour)
		if m.setCount() != 1 || len(w.Problems()) != 0 {
			t.Errorf("set %d times, problems %v", m.setCount(), w.Problems())
		}
	})
}

// After a power cut boxes without a clock of their own start where they were days ago, and agree with each other. The router comes later.
func TestNeighboursAreNotEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ntp := &machine{name: "ntp", ntp: true, away: true}
		boxes := []*machine{{name: "a", off: -3 * days}, {name: "b", off: -3 * days}, {name: "c", off: -3 * days}}
		for _, m := range boxes {
			var others []*machine
			for _, o := range append(boxes, ntp) {
				if o != m {
					others = append(others, o)
				}
			}
			start(t, m, others...)
		}
		time.Sleep(time.Minute)
		ntp.change(func() { ntp.away = false })
		time.Sleep(10 * sec)
		for _, m := range boxes {
			if off := time.Until(m.now()); off.Abs() > sec {
				t.Errorf("%s is off by %v, ten seconds after an NTP server answers", m.name, off)
			}
		}
	})
}

// Without a time server the boxes of a site come together, so that each takes the tokens of pods that another has made.
func TestASiteWithoutATimeServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		boxes := []*machine{{name: "a", off: 2 * hour}, {name: "b"}, {name: "c", off: 3 * sec}} // a has the local time in a clock that should hold UTC
		var watchers []*timesync.Watcher
		for i, m := range boxes {
			watchers = append(watchers, start(t, m, boxes[(i+1)%3], boxes[(i+2)%3]))
		}
		time.Sleep(time.Minute)
		if p := watchers[0].Problems(); boxes[0].setCount() != 0 || len(p) != 1 || !strings.Contains(p[0].Error(), "ahead by 119m") {
			t.Errorf("a was set %d times before a time server had the time to answer, and its status says %v", boxes[0].setCount(), p)
		}
		time.Sleep(20 * time.Minute)
		for i, m := range boxes {
			if off := m.now().Sub(boxes[1].now()); off.Abs() > sec || len(watchers[i].Problems()) != 0 {
				t.Errorf("%s is %v away from b, and its status says %v", m.name, off, watchers[i].Problems())
			}
		}
		if boxes[0].setCount() != 1 || boxes[1].setCount()+boxes[2].setCount() != 0 {
			t.Errorf("the clocks were set %d, %d and %d times", boxes[0].setCount(), boxes[1].setCount(), boxes[2].setCount())
		}
	})
}

// A clock that a time service keeps is left alone, from the moment on at which it does.
func TestATimeServiceTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{name: "a", off: 5 * sec}
		start(t, m, &machine{name: "ntp", ntp: true})
		time.Sleep(sec)
		if m.slewCount() != 1 || m.setCount() != 0 {
			t.Fatalf("slewed %d times, set %d times", m.slewCount(), m.setCount())
		}
		m.change(func() { m.kept, m.off = true, 5*sec })
		time.Sleep(3 * hour)
		if off := time.Until(m.now()).Round(sec); off != 5*sec || m.slewCount() != 2 || m.setCount() != 0 { // the second time to run no faster or slower any more
			t.Errorf("off by %v, slewed %d times, set %d times", off, m.slewCount(), m.setCount())
		}
	})
}

// A node that shows up is asked at once, whatever is known.
func TestANewNodeIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, c := &machine{name: "a"}, &machine{name: "b", kept: true}, &machine{name: "c", kept: true}
		var both atomic.Bool
		w := timesync.New(timesync.Config{
			Sources: func() []timesync.Source {
				if both.Load() {
					return []timesync.Source{view{b, m}, view{c, m}}
				}
				return []timesync.Source{view{b, m}}
			},
			Now: m.now, Set: m.set, Synchronised: func() bool { return false },
		}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- w.Run(ctx, func() {}) }()
		time.Sleep(time.Minute)
		both.Store(true)
		time.Sleep(6 * sec)
		if agree := w.Status().Agree; len(agree) != 2 {
			t.Errorf("compared with %v", agree)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSomethingElseSetsTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := &machine{name: "b"}
		m := &machine{name: "a", off: 40 * year}
		w := start(t, m, other)
		for range 10 {
			time.Sleep(15 * time.Minute)
			m.change(func() { m.off = 40 * year })
		}
		time.Sleep(hour)
		if p := w.Problems(); m.setCount() != 3 || len(p) != 1 || !strings.Contains(p[0].Error(), "again") {
			t.Errorf("set %d times, problems %v", m.setCount(), p)
		}
	})
}

func TestAClockThatCannotBeSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{name: "a", off: 40 * year, err: errors.New("operation not permitted")}
		w := start(t, m, &machine{name: "b"})
		time.Sleep(time.Minute)
		if p := w.Problems(); len(p) != 1 || !strings.Contains(p[0].Error(), "40y") {
			t.Errorf("problems %v", p)
		}
	})
}

// TestPeers has two watchers talk over HTTP.
// Who does what the status says should not have to read it for ten minutes more.
func TestAClockThatIsSetByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{name: "a", off: -3 * days, err: errors.New("not permitted")}
		w := start(t, m, &machine{name: "ntp", ntp: true})
		time.Sleep(time.Minute)
		if len(w.Problems()) != 1 {
			t.Fatalf("its problems are %v", w.Problems())
		}
		m.change(func() { m.off = 0 })
		time.Sleep(10 * sec)
		if len(w.Problems()) != 0 {
			t.Errorf("with the right time its problems are %v", w.Problems())
		}
	})
}

func TestPeers(t *testing.T) {
	ahead := 5 * year
	other := timesync.New(timesync.Config{Now: func() time.Time { return time.Now().Add(ahead) }, Synchronised: func() bool { return true }}, slog.New(slog.DiscardHandler))
	mux := http.NewServeMux()
	mux.Handle(timesync.Path, other.Handler())
	mux.HandleFunc("/bad", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(strings.Repeat("[", 1<<20))) })
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	s, err := timesync.Peer("b", server.URL+timesync.Path, server.Client()).Ask(t.Context())
	if err != nil || !s.Kept || s.NTP || (s.Offset-ahead).Abs() > s.Bound || s.Bound > sec {
		t.Errorf("%+v %v", s, err)
	}
	for _, path := range []string{"/bad", "/none"} {
		if s, err := timesync.Peer("b", server.URL+path, server.Client()).Ask(t.Context()); err == nil {
			t.Errorf("%s: %+v", path, s)
		}
	}
	if r, err := server.Client().Post(server.URL+timesync.Path, "text/plain", nil); err != nil || r.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("POST: %v %v", r.StatusCode, err)
	}
}

// TestNTP asks a server of the test, over UDP.
func TestNTP(t *testing.T) {
	for _, row := range []struct {
		name    string
		at      time.Time
		stratum byte
		good    bool
	}{
		{"right", time.Now(), 2, true},
		{"years ahead", time.Now().Add(9 * year), 2, true},
		{"after the seconds of NTP have turned over", time.Date(2040, 5, 1, 0, 0, 0, 0, time.UTC), 3, true},
		{"decades behind", time.Date(1975, 1, 1, 0, 0, 0, 0, time.UTC), 2, true},
		{"not synchronised", time.Now(), 16, false},
		{"says go away", time.Now(), 0, false},
	} {
		address := serveNTP(t, row.at, row.stratum)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		s, err := timesync.NTP(address).Ask(ctx)
		cancel()
		if (err == nil) != row.good {
			t.Errorf("%s: %+v %v", row.name, s, err)
		}
		if want := time.Until(row.at); row.good && ((s.Offset-want).Abs() > s.Bound+sec || !s.NTP) {
			t.Errorf("%s: offset %v, want %v", row.name, s.Offset, want)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if s, err := timesync.NTP(silent.LocalAddr().String()).Ask(ctx); err == nil {
		t.Errorf("silence: %+v", s)
	}
}

func serveNTP(t *testing.T, at time.Time, stratum byte) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		buf := make([]byte, 128)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			if n < 48 {
				continue
			}
			answer := make([]byte, 48)
			answer[0], answer[1], answer[3] = 4<<3|4, stratum, 0xe9 // version 4, server
			stamp := func(pos int, x time.Time) {
				binary.BigEndian.PutUint32(answer[pos:], uint32(x.Unix()+2208988800)) //nolint:gosec // turns over as in the protocol
			}
			stamp(16, at)
			copy(answer[24:], buf[40:48]) // the question's time of sending
			stamp(32, at)
			stamp(40, at)
			_, _ = conn.WriteTo(answer, from)
		}
	}()
	return conn.LocalAddr().String()
}
