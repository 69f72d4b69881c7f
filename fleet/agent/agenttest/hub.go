// Package agenttest is a small hub for tests of the site's side: real TLS, certificates, channel and blobs, and releases by hand.
package agenttest

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/parcel"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Hub is the hub's end of everything that a site needs.
type Hub struct {
	URL      string
	Roots    []byte
	Enrol    *enrol.Service
	Store    *enrol.MemoryStore
	Listener *channel.Listener
	Blobs    *content.Store
	Secrets  *secrets.Keyring

	key     ed25519.PrivateKey
	server  *httptest.Server
	ahead   atomic.Int64 // of our clock, in nanoseconds
	budget  atomic.Int64
	fetches atomic.Int64
	shut    atomic.Bool // secrets are not opened
	carry   atomic.Bool // see CarrySecrets
	kept    atomic.Bool // see ListKept

	joinFor atomic.Pointer[string] // see JoinSecrets

	mu         sync.Mutex
	desired    map[string]wire.Desired
	apps       map[string]map[string]wire.AppStatus // what sites have reported
	first      map[string]map[string]wire.AppStatus // the same when they said first that they have what they were told last
	reports    int
	vouched    map[string]wire.Vouch
	blobGate   func(*http.Request) bool // false: the connection is cut in the middle
	unfit      map[string]string        // by app: why sites cannot run it
	generation int64
	schedule   *wire.Schedule
	marks      map[string]wire.Activation // by app, also for its removal
	origins    map[string]wire.Origin
	holds      map[string]*wire.Hold
}

// Start runs a hub until the test ends.
func Start(t testing.TB) *Hub {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	authority, _, err := enrol.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	blobs, err := content.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	text, err := secrets.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	ring, err := secrets.ParseKeyring(text)
	if err != nil {
		t.Fatal(err)
	}
	h := &Hub{Secrets: ring, Store: enrol.NewMemoryStore(), Blobs: blobs, key: key, desired: map[string]wire.Desired{}, apps: map[string]map[string]wire.AppStatus{}, first: map[string]map[string]wire.AppStatus{}, vouched: map[string]wire.Vouch{}}
	h.holds = map[string]*wire.Hold{}
	mux := http.NewServeMux()
	h.server = httptest.NewUnstartedServer(mux)
	h.server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13}
	h.server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	h.server.StartTLS()
	h.URL = h.server.URL
	h.Roots = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h.server.Certificate().Raw})
	h.Enrol = enrol.NewService(enrol.Config{
		Store: h.Store, Authority: authority, Roots: h.Roots, Now: h.now, Log: log,
		Keys:    func() []wire.PublicKey { return []wire.PublicKey{wire.NamePublicKey(key.Public().(ed25519.PublicKey))} },
		Revoked: func(site, reason string) { h.Listener.Close(site, reason) },
	})
	h.Listener = channel.NewListener(channel.ListenerConfig{
		Authenticate: h.Enrol.Authenticate, Log: log,
		Handler: func(site string, _ wire.Hello) http.Handler { return h.site(site) },
	})
	mux.Handle(wire.PathChannel, h.Listener)
	for _, p := range []string{wire.PathEnrol, wire.PathRenew, wire.PathTrust} {
		mux.Handle(p, h.Enrol)
	}
	mux.HandleFunc("POST "+wire.PathVouch, h.vouch)
	t.Cleanup(h.Stop)
	return h
}

// Stop ends the hub; sites are left alone.
func (h *Hub) Stop() {
	h.server.Close()
	h.Listener.Stop()
}

// SetClock makes the hub's clock go before ours, or behind it when d is negative.
func (h *Hub) SetClock(d time.Duration) { h.ahead.Store(int64(d)) }

func (h *Hub) now() time.Time { return time.Now().Add(time.Duration(h.ahead.Load())) }

// Shut makes the hub send no secrets, as one does that was started without its key for them.
func (h *Hub) Shut(shut bool) { h.shut.Store(shut) }

// SetBudget is what sites are told of the bytes that they may fetch in a second.
func (h *Hub) SetBudget(bytesPerSecond int64) { h.budget.Store(bytesPerSecond) }

// Token returns a token for a site.
func (h *Hub) Token(t testing.TB, site string) string {
	t.Helper()
	_, text, err := h.Enrol.CreateToken(context.Background(), enrol.TokenSpec{Site: site})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Push makes apps what a site should run, and tells it. variables are those of all apps.
func (h *Hub) Push(t testing.TB, site string, variables map[string]any, bundles ...wire.Bundle) wire.Desired {
	t.Helper()
	h.mu.Lock()
	h.generation++
	d := wire.Desired{Site: site, Generation: h.generation, Release: fmt.Sprintf("r-%06d", h.generation), Commit: "c0ffee", IssuedAt: h.now().UTC(), Apps: []wire.App{}}
	h.mu.Unlock()
	for _, b := range bundles {
		data, digest, err := b.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := h.Blobs.Put(data); err != nil {
			t.Fatal(err)
		}
		given := map[string]any{}
		for name := range b.Variables {
			if v, ok := variables[name]; ok {
				given[name] = v
			}
		}
		d.Apps = append(d.Apps, wire.App{Name: b.App, Bundle: digest, Size: int64(len(data)), Variables: given})
	}
	h.mu.Lock()
	d.Schedule, d.Removals = h.schedule, maps.Clone(h.marks)
	d.Origins, h.origins = h.origins, nil
	for i, a := range d.Apps {
		d.Apps[i].Activation = h.marks[a.Name]
		delete(d.Removals, a.Name)
	}
	h.desired[site] = d
	delete(h.first, site)
	h.mu.Unlock()
	_ = h.Listener.Poke(context.Background(), site, d.Generation) // a site that is not there asks when it comes
	return d
}

// SetSchedule sets the schedule and the activation marks, by app, of later pushes.
func (h *Hub) SetSchedule(s *wire.Schedule, marks map[string]wire.Activation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.schedule, h.marks = s, marks
}

// Hold returns the hold that a site has reported, or nil.
func (h *Hub) Hold(site string) *wire.Hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.holds[site]
}

// State returns what a site has reported of an app.
func (h *Hub) State(site, app string) (wire.AppStatus, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, ok := h.apps[site][app]
	return s, ok
}

// First returns what a site said of an app when it said first that it has what was pushed last.
func (h *Hub) First(site, app string) wire.AppStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.first[site][app]
}

func (h *Hub) vouch(w http.ResponseWriter, r *http.Request) {
	if len(r.TLS.PeerCertificates) == 0 {
		http.Error(w, "no certificate", http.StatusUnauthorized)
		return
	}
	site, err := h.Enrol.Authenticate(r, r.TLS.PeerCertificates[0], wire.Hello{})
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	var v wire.Vouch
	if err := wire.Decode(r.Body, wire.MaxVouch, &v); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.vouched[site] = v
	w.WriteHeader(http.StatusNoContent)
}

// Vouched is what a server that does not lead has said of a site.
func (h *Hub) Vouched(site string) (wire.Vouch, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	v, ok := h.vouched[site]
	return v, ok
}

// Reports is how many reports came.
func (h *Hub) Reports() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reports
}

// Refuse tells sites from now on that they cannot run an app; without a reason, that they can.
func (h *Hub) Refuse(app, why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unfit = map[string]string{app: why}
}

// CutBlobs makes requests for blobs end in the middle for which ok is false.
func (h *Hub) CutBlobs(ok func(*http.Request) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.blobGate = ok
}

func (h *Hub) site(site string) http.Handler {
	mux := http.NewServeMux()
	blobs, patcher := content.Handler(h.Blobs), content.NewPatcher(h.Blobs)
	mux.HandleFunc("POST "+wire.PathHello, func(w http.ResponseWriter, r *http.Request) {
		var hello wire.Hello
		if err := wire.Decode(r.Body, wire.MaxHello, &hello); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		d, apps := h.known(site)
		welcome := wire.Welcome{Generation: d.Generation, BytesPerSecond: h.budget.Load(), Report: wire.StatesHash(apps) != hello.States, Time: h.now(), Kept: h.kept.Load()}
		if h.carry.Load() && d.Generation != hello.Generation {
			welcome.Patch = h.carryingPatch(patcher, apps, d)
		} else if hello.Patches && d.Generation != hello.Generation {
			welcome.Patch, _ = patcher.Make(apps, d, func() (wire.Envelope, error) { return h.sign(d) }) // it hears of an error when it fetches
		}
		answer(w, welcome)
	})
	mux.HandleFunc("GET "+wire.PathDesired, func(w http.ResponseWriter, r *http.Request) {
		h.fetches.Add(1)
		d, _ := h.known(site)
		env, err := h.signFor(r, d)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		answer(w, env)
	})
	mux.HandleFunc("POST "+wire.PathReport, func(w http.ResponseWriter, r *http.Request) {
		var report wire.Report
		err := wire.Decode(r.Body, wire.MaxReport, &report)
		if err == nil {
			err = report.Check()
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		answer(w, wire.Received{All: !h.take(site, report)})
	})
	gated := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.mu.Lock()
		gate := h.blobGate
		h.mu.Unlock()
		if gate != nil && !gate(r) {
			w = &cutWriter{ResponseWriter: w, left: 200}
		}
		blobs.ServeHTTP(w, r)
	})
	mux.Handle("GET "+wire.PathBlobs, gated)
	mux.Handle("POST "+wire.PathParcel, parcel.Handler(gated))
	return mux
}

// Fetches is how often sites have asked for the whole of what they are to run.
func (h *Hub) Fetches() int64 { return h.fetches.Load() }

// known is a copy of what a site is to run, and what it has reported.
func (h *Hub) known(site string) (*wire.Desired, []wire.AppStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.desired[site]
	d.Apps = slices.Clone(d.Apps)
	for i, a := range d.Apps {
		d.Apps[i].Unfit = h.unfit[a.Name]
	}
	return &d, list(h.apps[site])
}

func (h *Hub) sign(d *wire.Desired) (wire.Envelope, error) {
	if err := h.seal(d); err != nil {
		return wire.Envelope{}, err
	}
	return wire.SealDesired(d, h.key)
}

// seal adds the secrets of bundles for the site.
func (h *Hub) seal(d *wire.Desired) error {
	return h.eachSecrets(d, func(a *wire.App, doc secrets.Document, recipient string) (err error) {
		a.Secrets, err = secrets.Seal(doc, recipient)
		return err
	})
}

// eachSecrets calls do for the apps that have secrets.
func (h *Hub) eachSecrets(d *wire.Desired, do func(a *wire.App, doc secrets.Document, recipient string) error) error {
	known, err := h.Store.Site(context.Background(), d.Site)
	if err != nil || h.shut.Load() {
		return err
	}
	for i := range d.Apps {
		data, err := h.Blobs.Read(d.Apps[i].Bundle)
		if err != nil {
			return err
		}
		b, err := wire.DecodeBundle(data)
		if err != nil {
			return err
		}
		doc := secrets.Document{Site: d.Site, Bundle: d.Apps[i].Bundle}
		for n, o := range secrets.Documents(b) {
			if !secrets.IsEncrypted(o) {
				continue
			}
			values, err := h.Secrets.Open(o)
			if err != nil {
				return err
			}
			for _, v := range values {
				v.Object = n
				doc.Values = append(doc.Values, v)
			}
		}
		own, err := h.Secrets.Variables().OpenApp(d.Site, d.Apps[i], b.SecretVariables())
		if err != nil {
			return err
		}
		if doc.Values = append(doc.Values, own...); len(doc.Values) == 0 {
			continue
		}
		if err := do(&d.Apps[i], doc, known.Seal); err != nil {
			return err
		}
	}
	return nil
}

// take books a report; false when the hub then still knows something else than the site.
func (h *Hub) take(site string, r wire.Report) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reports++
	h.holds[site] = r.Hold
	if h.apps[site] == nil || r.All {
		h.apps[site] = map[string]wire.AppStatus{}
	}
	for _, a := range r.Apps {
		h.apps[site][a.Name] = a
	}
	for _, name := range r.Gone {
		delete(h.apps[site], name)
	}
	if h.first[site] == nil && r.Generation == h.desired[site].Generation {
		h.first[site] = maps.Clone(h.apps[site])
	}
	return wire.StatesHash(list(h.apps[site])) == r.States
}

func list(apps map[string]wire.AppStatus) []wire.AppStatus {
	var out []wire.AppStatus
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		out = append(out, apps[name])
	}
	return out
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

// cutWriter ends the connection after some bytes.
type cutWriter struct {
	http.ResponseWriter
	left int
}

func (c *cutWriter) Write(p []byte) (int, error) {
	if len(p) <= c.left {
		c.left -= len(p)
		return c.ResponseWriter.Write(p)
	}
	_, _ = c.ResponseWriter.Write(p[:c.left])
	_ = http.NewResponseController(c.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

// ConfigMap is an object for a bundle.
func ConfigMap(namespace, name string, data map[string]any) map[string]any {
	return map[string]any{"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": name, "namespace": namespace}, "data": data}
}

// Namespace is an object for a bundle.
func Namespace(name string) map[string]any {
	return map[string]any{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": name}}
}

// Describe is for messages of tests.
func (h *Hub) Describe(site string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []string
	for _, a := range h.apps[site] {
		out = append(out, fmt.Sprintf("%s=%s(%s)", a.Name, a.State, a.Text))
	}
	return strings.Join(out, " ")
}
