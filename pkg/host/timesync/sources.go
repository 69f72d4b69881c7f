package timesync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/beevik/ntp"
)

// NTP returns an NTP server as a source. Its answers are not authenticated: they count only together with what Judge knows.
// Each Ask sends a request; a Poller limits how often.
func NTP(address string) Source { return ntpServer{address} }

type ntpServer struct{ address string }

func (n ntpServer) Name() string { return "ntp " + n.address }

func (n ntpServer) Ask(ctx context.Context) (Sample, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(askTimeout)
	}
	sent := time.Now()
	answer, err := ntp.QueryWithOptions(n.address, ntp.QueryOptions{
		Timeout: time.Until(deadline), Extensions: []ntp.Extension{&kissDetector{}},
		Dialer: func(_, remote string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "udp", remote)
		},
	})
	if err == nil {
		err = answer.Validate()
	}
	if err != nil {
		return Sample{}, fmt.Errorf("ask %s for the time: %w", n.address, err)
	}
	// From the server's time and our own stopwatch: the protocol's offset is in 64 bits that turn over, and wrong for a clock in 2099.
	s := measured(sent, time.Now(), answer.Time)
	s.Bound += answer.RootDelay/2 + answer.RootDispersion
	s.NTP = true
	return s, nil
}

// measured makes a sample of a time that a source told between two instants of this machine.
func measured(sent, got, said time.Time) Sample {
	took := got.Sub(sent) // by the monotonic clock
	middle := got.Round(0).Add(-took / 2)
	return Sample{Offset: said.Sub(middle), Bound: took / 2}
}

// Path is where a node tells its time to others.
const Path = "/v1-atoll/time"

// told is the answer at Path.
type told struct {
	Now   time.Time     `json:"now"`
	Kept  bool          `json:"kept"`  // something keeps the clock right
	Bound time.Duration `json:"bound"` // nanoseconds; by how much it may be wrong nevertheless
	// Member says that the node belongs to a site, by whose clocks one goes that is new.
	Member bool `json:"member,omitempty"`
}

const mostTold = 4 << 10

// Handler tells the time to other nodes. Who may ask is the listener's business; the time is no secret.
func (w *Watcher) Handler() http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Error(rw, "GET only", http.StatusMethodNotAllowed)
			return
		}
		s := w.Status()
		t := told{Kept: w.cfg.Synchronised(), Bound: 100 * time.Millisecond, Member: !w.cfg.Blank()} // what time services promise easily
		if !t.Kept && s.Known && s.Offset.Abs() < time.Second && s.Bound < time.Second {
			// Nothing keeps it, but it was compared a moment ago and is right. It drifts 0.1 % at worst.
			t.Bound = s.Offset.Abs() + s.Bound + later/1000
			t.Kept = comparedWithNTP(s)
		}
		rw.Header().Set("Content-Type", "application/json")
		rw.Header().Set("Cache-Control", "no-store")
		t.Now = w.cfg.Now()
		_ = json.NewEncoder(rw).Encode(t)
	})
}

// comparedWithNTP keeps nodes from vouching for one another in a circle: only what rests on an NTP server or the hub may be passed on.
func comparedWithNTP(s Status) bool {
	for _, name := range s.Agree {
		if len(name) > 4 && name[:4] == "ntp " || name == hubName {
			return true
		}
	}
	return false
}

// Peer returns another node as a source. url ends in Path; client knows how to authenticate that node and this one. A client must
// not refuse certificates by their times: the clock is what is to be found out.
func Peer(name, url string, client *http.Client) Source { return peer{name, url, client} }

type peer struct {
	name, url string
	client    *http.Client
}

func (p peer) Name() string { return "node " + p.name }

func (p peer) Ask(ctx context.Context) (Sample, error) {
	s, err := p.ask(ctx)
	if err != nil {
		return Sample{}, fmt.Errorf("ask node %s for the time: %w", p.name, err)
	}
	return s, nil
}

func (p peer) ask(ctx context.Context) (Sample, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url, nil)
	if err != nil {
		return Sample{}, err
	}
	sent := time.Now()
	answer, err := p.client.Do(r)
	if err != nil {
		return Sample{}, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, mostTold))
	got := time.Now()
	if err != nil {
		return Sample{}, err
	}
	if answer.StatusCode != http.StatusOK {
		return Sample{}, errors.New(answer.Status)
	}
	var t told
	if err := json.Unmarshal(body, &t); err != nil {
		return Sample{}, err
	}
	if t.Now.IsZero() || t.Bound < 0 || t.Bound > time.Hour {
		return Sample{}, errors.New("its answer makes no sense")
	}
	s := measured(sent, got, t.Now)
	s.Bound += t.Bound
	s.Kept, s.Member = t.Kept, t.Member
	return s, nil
}
