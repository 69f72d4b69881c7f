// Package sim is thousands of sites in one process: the real channel, certificates and blobs, and no cluster.
//
// Each site enrols with a token, keeps its connection, says hello, fetches what it should run (each blob as a real site does, against what it
// has, checked by digest), and reports its apps healthy after a while. What it does not do is apply anything. Lines can be slow, far and
// unreliable. Everything that happens is counted, and moments at which most sites have done something are noted.
package sim

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/parcel"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/retry"
)

// Config is what a simulation needs.
type Config struct {
	Hub   string
	Roots []byte // by which the hub is known
	Sites int
	Name  string // sites are NAME-00000 and so on
	// Tokens makes a token for that many sites.
	Tokens func(ctx context.Context, uses int) (string, error)
	// Known are identities of an earlier run, by site.
	Known map[string]enrol.Identity
	// PerSecond is how many sites are started a second.
	PerSecond int
	// Healthy is the longest time after which a site reports an app healthy; each takes a part of it.
	Healthy time.Duration
	// Bad is a text that makes an app fail whose bundle or variables hold it; sites then go back to what was good.
	Bad  string
	Line Line
	// Nodes are what each site reports of its nodes.
	Nodes []wire.Node
	// Event is told what happens, one line each.
	Event func(name string, facts map[string]any)
	Log   *slog.Logger
	// Verdicts makes sites report whether they can trade, in texts that say "simulated". An app that fails then closes
	// its site for ClosedFor, until the site has rolled the app back.
	Verdicts  bool
	ClosedFor time.Duration
}

// Sim is a running simulation.
type Sim struct {
	cfg    Config
	server *channel.Server
	trust  *tls.Config
	blobs  blobCache
	meter  meter

	online, enrolled, failed atomic.Int64
	blobBytes, blobRequests  atomic.Int64

	mu       sync.Mutex
	ids      map[string]enrol.Identity
	releases map[string]*progress
	sites    []*site
	lastErr  string
	lastBad  time.Time
}

// progress is how far a release has come.
type progress struct {
	began            time.Time
	last             time.Time // when a site accepted it last
	accepted, active int
	said             map[string]bool
}

// tokenUses is for how many sites one token is: the hub keeps a list of them with it.
const tokenUses = 100

// New prepares a simulation.
func New(cfg Config) (*Sim, error) {
	trust, err := proof.Trust(cfg.Hub, cfg.Roots)
	if err != nil {
		return nil, err
	}
	if cfg.PerSecond == 0 {
		cfg.PerSecond = 200
	}
	s := &Sim{cfg: cfg, trust: trust, ids: map[string]enrol.Identity{}, releases: map[string]*progress{}}
	s.blobs.data = map[wire.Digest][]byte{}
	return s, nil
}

// Run simulates until ctx ends.
func (s *Sim) Run(ctx context.Context) error {
	s.server = channel.NewServer(s.cfg.Log)
	defer s.server.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { s.watch(ctx) })
	tick := time.NewTicker(time.Second / time.Duration(s.cfg.PerSecond))
	defer tick.Stop()
	slots := make(chan struct{}, 64) // that enrol at once
	var token string
	for i := range s.cfg.Sites {
		name := fmt.Sprintf("%s-%05d", s.cfg.Name, i)
		id, known := s.cfg.Known[name]
		if !known && i%tokenUses == 0 || !known && token == "" {
			var err error
			if token, err = s.cfg.Tokens(ctx, tokenUses); err != nil {
				return fmt.Errorf("make a token: %w", err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		mine := token
		wg.Go(func() {
			if !known {
				slots <- struct{}{}
				var err error
				id, err = s.enrol(ctx, name, mine)
				<-slots
				if err != nil {
					s.failed.Add(1)
					s.note(err)
					return
				}
			}
			s.keep(name, id)
			t := s.newSite(name, id)
			s.mu.Lock()
			s.sites = append(s.sites, t)
			s.mu.Unlock()
			defer t.takeRuns(ctx)()
			t.run(ctx)
		})
	}
	<-ctx.Done()
	return nil
}

func (s *Sim) enrol(ctx context.Context, name, token string) (enrol.Identity, error) {
	id, err := enrol.NewIdentity(s.cfg.Hub)
	if err != nil {
		return id, err
	}
	client := enrol.Client{URL: s.cfg.Hub, Roots: s.cfg.Roots, Proxy: direct}
	for try := 0; ; try++ {
		answer, err := client.Enrol(ctx, id, enrol.Request{Token: token, Site: name, Node: "sim"})
		if err == nil {
			id.Site, id.Certificate, id.Keys, id.Roots = answer.Site, answer.Certificate, answer.Keys, answer.Roots
			return id, nil
		}
		if errors.Is(err, enrol.ErrRefused) || try == 10 || ctx.Err() != nil {
			return id, err
		}
		if !retry.Sleep(ctx, time.Duration(1+try)*time.Second) {
			return id, ctx.Err()
		}
	}
}

func direct(*http.Request) (*url.URL, error) { return nil, nil }

func (s *Sim) keep(name string, id enrol.Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids[name] = id
	s.enrolled.Add(1)
}

// Identities are those of all sites, for the next run.
func (s *Sim) Identities() map[string]enrol.Identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[string]enrol.Identity, len(s.ids))
	for k, v := range s.ids {
		out[k] = v
	}
	return out
}

func (s *Sim) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastErr = err.Error()
}

// site is one simulated site.
type site struct {
	sim    *Sim
	name   string
	id     enrol.Identity
	client *channel.Client
	http   *http.Client
	poked  chan struct{}

	mu    sync.Mutex
	now   *wire.Desired
	apps  []wire.AppStatus
	hash  wire.Digest      // of apps
	known []wire.AppStatus // what the hub has been told
	sent  bool
	trade *wire.Trade // nil without Config.Verdicts

	good   map[string]wire.Digest // the last good bundle of each app
	recent [][]wire.Digest        // the bundles of the last releases, which are on the disk
	hangUp func()
	mended chan struct{} // set while the line is cut

	runs runs
}

func (s *Sim) newSite(name string, id enrol.Identity) *site {
	t := &site{sim: s, name: name, id: id, poked: make(chan struct{}, 1), good: map[string]wire.Digest{}, hash: wire.StatesHash(nil)}
	t.trade = s.verdict(nil)
	t.client = channel.NewClient(channel.ClientConfig{
		URL: s.cfg.Hub, Proxy: direct, Server: s.server, Log: s.cfg.Log, Dial: s.cfg.Line.dialer(&s.meter), Hello: t.hello, Online: t.online,
		Identity: func() (channel.Identity, error) {
			certificate, err := t.id.TLS()
			return channel.Identity{Certificate: certificate, TLS: s.trust}, err
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, wire.PathReach) && r.URL.Query().Has("follow") {
				followed(w, r)
				return
			}
			if s.cfg.Verdicts && strings.HasPrefix(r.URL.Path, wire.PathReach) {
				serveNoCluster(w, r)
				return
			}
			if strings.HasPrefix(r.URL.Path, runapi.Path) {
				t.runs.ServeHTTP(w, r)
				return
			}
			_, _ = io.Copy(io.Discard, io.LimitReader(r.Body, wire.MaxHello))
			select {
			case t.poked <- struct{}{}:
			default:
			}
		}),
	})
	t.http = &http.Client{Transport: t.client}
	return t
}

// followed is the log of a container, in which something is written until nobody reads it any more.
func followed(w http.ResponseWriter, r *http.Request) {
	for retry.Sleep(r.Context(), 100*time.Millisecond) {
		if _, err := io.WriteString(w, "a line\n"); err != nil {
			return
		}
		_ = http.NewResponseController(w).Flush()
	}
}

func (t *site) hello() wire.Hello {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := wire.Hello{Site: t.name, Node: "sim", Epoch: 1, Versions: wire.Versions{Atoll: "sim", Wire: wire.Version, Capability: wire.Capability}, States: t.hash, Patches: true, Time: time.Now().UTC()}
	if t.now != nil {
		h.Generation = t.now.Generation
	}
	return h
}

// online is the life of one connection.
func (t *site) online(ctx context.Context) {
	t.sim.online.Add(1)
	defer t.sim.online.Add(-1)
	if t.sim.cfg.Verdicts {
		t.sent = false // the hub has marked the last connection's verdict as old
	}
	for ctx.Err() == nil {
		err := t.round(ctx)
		if err != nil && ctx.Err() == nil {
			t.sim.note(err)
			retry.Sleep(ctx, time.Duration(rand.Int64N(int64(5*time.Second))))
			continue
		}
		select {
		case <-t.poked:
		case <-ctx.Done():
		}
	}
}

func (t *site) round(ctx context.Context) error {
	var w wire.Welcome
	if err := t.call(ctx, http.MethodPost, wire.PathHello, t.hello(), &w); err != nil {
		return err
	}
	t.client.Obey(w)
	if w.Generation > 0 && w.Generation != t.hello().Generation {
		if err := t.fetch(ctx, w); err != nil {
			return err
		}
	}
	if w.Report || !t.sent {
		return t.report(ctx, w.Report)
	}
	return nil
}

// desired returns the document that a welcome speaks of; patched tells that its bundles came with it.
func (t *site) desired(ctx context.Context, w wire.Welcome) (want *wire.Desired, patched bool, err error) {
	if w.Patch != nil && t.now != nil { // only the goroutine that gets welcomes changes it
		if _, want, err := content.ApplyPatch(&t.sim.blobs, t.now, w, t.id.Keys); err == nil {
			return want, true, nil
		}
	}
	var env wire.Envelope
	if err := t.call(ctx, http.MethodGet, wire.PathDesired+"?"+wire.QueryJoinedSecrets, nil, &env); err != nil {
		return nil, false, err
	}
	want, err = wire.OpenDesired(env, t.id.Keys, t.name)
	return want, false, err
}

func (t *site) fetch(ctx context.Context, w wire.Welcome) error {
	want, patched, err := t.desired(ctx, w)
	if err != nil {
		return err
	}
	t.sim.began(want.Release)
	var missing map[wire.Digest]wire.App
	var had map[string]wire.Digest
	if !patched {
		missing, had = t.missing(want)
	}
	if len(missing) > 1 {
		if err := t.parcel(ctx, missing, had); err != nil {
			return err
		}
	}
	for _, a := range missing {
		if err := t.blob(ctx, a, had[a.Name]); err != nil {
			return fmt.Errorf("%s: %w", a.Name, err)
		}
	}
	bad := slices.ContainsFunc(want.Apps, t.sim.fails)
	t.sim.count(want.Release, func(p *progress) {
		p.accepted++
		if p.last = time.Now(); bad {
			t.sim.lastBad = p.last
		}
	})
	if t.sim.cfg.Healthy > 0 && !retry.Sleep(ctx, time.Duration(rand.Int64N(int64(t.sim.cfg.Healthy)))) {
		return ctx.Err()
	}
	if bad && t.sim.cfg.Verdicts {
		t.stopTrading(ctx, want)
	}
	now := time.Now().UTC().Truncate(time.Second)
	t.mu.Lock()
	t.now, t.apps, t.sent = want, t.judge(want, now), false
	t.trade = t.sim.verdict(t.apps)
	t.hash = wire.StatesHash(t.apps)
	t.keep(want)
	t.mu.Unlock()
	if err := t.report(ctx, false); err != nil {
		return err
	}
	t.sim.count(want.Release, func(p *progress) { p.active++ })
	return nil
}

// parcel fetches what is missing in one answer, as a site does, and takes from missing what it got.
func (t *site) parcel(ctx context.Context, missing map[wire.Digest]wire.App, had map[string]wire.Digest) error {
	var q parcel.Request
	for _, d := range slices.Sorted(maps.Keys(missing)) {
		w := parcel.Wish{Digest: d}
		if old := had[missing[d].Name]; old != "" {
			w.Have = []wire.Digest{old}
		}
		q.Blobs = append(q.Blobs, w)
	}
	data, err := json.Marshal(q)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, channel.BaseURL+wire.PathParcel, bytes.NewReader(data))
	if err != nil {
		return err
	}
	answer, err := t.http.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil // one by one
	}
	t.sim.blobRequests.Add(1)
	return parcel.Read(answer.Body, func(f parcel.Frame) error {
		a, asked := missing[f.Digest]
		if !asked || f.Body == nil {
			return nil
		}
		t.sim.blobBytes.Add(int64(len(f.Body)))
		delete(missing, f.Digest)
		return t.sim.blobs.check(a, f.Coding, f.Body)
	})
}

// blob fetches a bundle as a site does that has an older one, and checks it.
func (t *site) blob(ctx context.Context, a wire.App, have wire.Digest) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, channel.BaseURL+wire.PathBlobs+string(a.Bundle), nil)
	if err != nil {
		return err
	}
	r.Header.Set("Accept-Encoding", "zstd")
	if have != "" {
		r.Header.Set(wire.HeaderHave, string(have))
	}
	answer, err := t.http.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, wire.MaxBundle))
	if err != nil {
		return err
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the hub answers %s", answer.Status)
	}
	t.sim.blobBytes.Add(int64(len(body)))
	t.sim.blobRequests.Add(1)
	return t.sim.blobs.check(a, answer.Header.Get("Content-Encoding"), body)
}

// report sends what has changed, as a site does.
func (t *site) report(ctx context.Context, all bool) error {
	t.mu.Lock()
	r := wire.Report{Epoch: 1, All: all, States: t.hash, Nodes: t.sim.cfg.Nodes, Trade: t.trade, Time: time.Now().UTC()}
	now := t.apps
	for _, a := range now {
		if was, told := find(t.known, a.Name); all || !told || was.Bundle != a.Bundle || was.Wanted != a.Wanted || was.State != a.State || was.Text != a.Text {
			r.Apps = append(r.Apps, a)
		}
	}
	for _, was := range t.known {
		if _, still := find(now, was.Name); !still {
			r.Gone = append(r.Gone, was.Name)
		}
	}
	if t.now != nil {
		r.Generation = t.now.Generation
	}
	t.mu.Unlock()
	var received wire.Received
	if err := t.call(ctx, http.MethodPost, wire.PathReport, r, &received); err != nil {
		return err
	}
	t.known, t.sent = now, true
	if received.All && !all {
		return t.report(ctx, true)
	}
	return nil
}

// find looks an app up in a list that is in the order of names, as the hub sends them.
func find(apps []wire.AppStatus, name string) (wire.AppStatus, bool) {
	i, found := slices.BinarySearchFunc(apps, name, func(a wire.AppStatus, name string) int { return strings.Compare(a.Name, name) })
	if !found {
		return wire.AppStatus{}, false
	}
	return apps[i], true
}

func (t *site) call(ctx context.Context, method, path string, body, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var data []byte
	if body != nil {
		var err error
		if data, err = json.Marshal(body); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, channel.BaseURL+path, bytes.NewReader(data))
	if err != nil {
		return err
	}
	response, err := t.http.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotFound { // nothing is known yet of what the site is to run
		return nil
	}
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 300))
		return fmt.Errorf("%s: %s %s", path, response.Status, wire.OneLine(string(text)))
	}
	return wire.Decode(response.Body, wire.MaxEnvelope, answer)
}
