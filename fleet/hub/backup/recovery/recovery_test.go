package recovery_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// world is a service on a real database. It stands in for the gateway and the gate, and speaks for the sites.
type world struct {
	damage *hubapi.BackupCheck // in place of what follows from stored

	t       *testing.T
	rows    *sites.Store
	service *recovery.Service
	mux     *http.ServeMux
	key     ed25519.PrivateKey
	keys    map[string]string
	tokens  map[string]bool
	bundles map[wire.Digest][]byte
	denied  string // a site that the user does not administer
	audit   []string
	deleted []string         // sites whose backups were deleted
	stored  []backup.Summary // the repositories of any site
	ahead   time.Duration    // the service's clock
}

func (w *world) Enrolled(_ context.Context, site string) (enrol.Site, error) {
	return enrol.Site{Key: w.keys[site], Seal: "seal of " + w.keys[site]}, nil
}

func (w *world) CreateToken(_ context.Context, spec enrol.TokenSpec) error {
	id, _, _, err := enrol.ParseToken(spec.Text)
	w.tokens[id] = spec.Replaces
	return err
}

func (w *world) DeleteToken(_ context.Context, id string) error { delete(w.tokens, id); return nil }

func (w *world) SealOrders(o *wire.Orders) (wire.Envelope, error) { return wire.SealOrders(o, w.key) }

func (w *world) SealGuest(d *wire.Desired, _ string) (wire.Envelope, error) {
	return wire.SealDesired(d, w.key)
}

func (*world) Poke(context.Context, string) {}

func (*world) Probe(string) {}

func (w *world) MaySite(_ user.Info, _, site string) error {
	if site == w.denied {
		return auth.ErrForbidden
	}
	return nil
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// newWorld has the connected sites a, b and c, each with a backup and the app till.
func newWorld(t *testing.T) *world {
	w := &world{t: t, mux: http.NewServeMux(), keys: map[string]string{}, tokens: map[string]bool{}, bundles: map[wire.Digest][]byte{}}
	var err error
	w.rows, err = sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	w.must(err)
	t.Cleanup(func() { w.must(w.rows.Close()) })
	w.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	w.service = recovery.New(recovery.Config{
		Sites: w.rows, Gateway: w, Leads: func() bool { return true }, Log: slog.Default(),
		ReadBundle:    func(d wire.Digest) ([]byte, error) { return w.bundles[d], nil },
		DeleteBackups: func(_ context.Context, site string) error { w.deleted = append(w.deleted, site); return nil },
		Check:         func(context.Context, string, string, time.Time) (hubapi.BackupCheck, error) { return w.check(), nil },
		Repositories:  func(context.Context, string) ([]backup.Summary, error) { return w.stored, nil },
		Now:           func() time.Time { return time.Now().Add(w.ahead) },
		Audit:         func(event, who string, _ ...any) { w.audit = append(w.audit, who+" "+event) },
	})
	w.mux.Handle("/", routetest.Mount(w.service.Routes(w)))
	for _, name := range []string{"a", "b", "c"} {
		site := &api.Site{}
		site.Name = name
		_, err := w.rows.Create(t.Context(), site)
		w.must(err)
		w.enrol(name, name+"1")
		w.assign(name, "ClusterIP")
		w.ask(name, wire.RecoveryReport{Ticket: []byte("ticket of " + name)})
	}
	return w
}

func (w *world) set(name string, change func(*api.SiteStatus)) {
	w.must(w.rows.Modify(w.t.Context(), name, func(s *api.Site) (bool, error) { change(&s.Status); return true, nil }))
}

func (w *world) enrol(name, key string) {
	w.keys[name] = key
	w.set(name, func(s *api.SiteStatus) { s.Phase, s.Node, s.Capability = api.PhaseConnected, "n1", wire.Capability })
}

func (w *world) lose(name string) { w.set(name, func(s *api.SiteStatus) { s.Phase = api.PhaseAway }) }

func (w *world) assign(name, serviceType string) {
	data, digest, err := wire.Bundle{App: "till", Objects: []wire.Manifest{{
		"apiVersion": "v1", "kind": "Service", "metadata": map[string]any{"name": "till"},
		"spec": map[string]any{"type": serviceType, "ports": []any{map[string]any{"port": 9100}}},
	}}}.Encode()
	w.must(err)
	w.bundles[digest] = data
	_, err = w.rows.Assign(w.t.Context(), []sites.Assignment{{Site: name, Release: "r-000001", Apps: []wire.App{{Name: "till", Bundle: digest}}}})
	w.must(err)
}

func (w *world) serve(handler http.HandlerFunc, method, path string, body, into any) error {
	data, err := json.Marshal(body)
	w.must(err)
	answer := httptest.NewRecorder()
	handler(answer, httptest.NewRequestWithContext(w.t.Context(), method, path, bytes.NewReader(data)))
	if answer.Code != http.StatusOK {
		return errors.New(answer.Body.String())
	}
	return json.Unmarshal(answer.Body.Bytes(), into)
}

func (w *world) as(site string) http.HandlerFunc {
	return func(out http.ResponseWriter, r *http.Request) { w.service.ServeSite(out, r, site) }
}

func (w *world) ask(site string, report wire.RecoveryReport) []wire.Order {
	w.t.Helper()
	var envelope wire.Envelope
	w.must(w.serve(w.as(site), http.MethodPost, wire.PathRecovery, report, &envelope))
	orders, err := wire.ReadOrders(envelope, []wire.PublicKey{wire.NamePublicKey(w.key.Public().(ed25519.PublicKey))}, site, "")
	w.must(err)
	return orders.Orders
}

// expect compares the actions of the sites a, b and c; "-" is no order.
func (w *world) expect(want string) {
	w.t.Helper()
	w.must(w.service.Reconcile(w.t.Context()))
	var got []string
	for _, site := range []string{"a", "b", "c"} {
		action := wire.Action("-")
		for _, order := range w.ask(site, wire.RecoveryReport{}) {
			action = order.Action
		}
		got = append(got, string(action))
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("the orders are %v, want %s", got, want)
	}
}

// done reports that a site has carried out its order.
func (w *world) done(site string) {
	w.t.Helper()
	order := w.ask(site, wire.RecoveryReport{})[0]
	w.ask(site, wire.RecoveryReport{Progress: []wire.OrderProgress{{ID: order.ID, Site: order.Site, Action: order.Action, Done: true}}})
}

func (w *world) request(method, tail string, body any) (r hubapi.Recovery, err error) {
	return r, w.serve(w.mux.ServeHTTP, method, "/v1/sites/a/recovery"+tail, body, &r)
}

func (w *world) begin(q hubapi.NewRecovery) hubapi.Recovery {
	w.t.Helper()
	r, err := w.request(http.MethodPost, "", q)
	w.must(err)
	return r
}

func (w *world) refuses(q hubapi.NewRecovery, want string) {
	w.t.Helper()
	if _, err := w.request(http.MethodPost, "", q); err == nil || !strings.Contains(err.Error(), want) {
		w.t.Errorf("%+v: %v, want %q", q, err, want)
	}
}

// giveKey returns the ticket that the owner was shown.
func (w *world) giveKey() string {
	w.t.Helper()
	w.must(w.service.Reconcile(w.t.Context()))
	r, err := w.request(http.MethodGet, "", nil)
	w.must(err)
	_, err = w.request(http.MethodPut, "/key", hubapi.RecoveryKey{ID: r.ID, Recipient: r.Recipient, Ticket: []byte("key")})
	w.must(err)
	return string(r.Ticket)
}

func (w *world) cancel(kind hubapi.RecoveryKind) {
	w.t.Helper()
	_, err := w.request(http.MethodDelete, "?kind="+string(kind), nil)
	w.must(err)
}

func (w *world) status(name string) *api.SiteRecovery {
	site, err := w.rows.Get(w.t.Context(), name)
	w.must(err)
	return site.Status.Recovery
}

func (w *world) failOver() {
	w.t.Helper()
	w.lose("a")
	w.begin(toB)
	w.giveKey()
	w.done("b")
	w.done("b")
	w.expect("stop run -")
}

var (
	toB      = hubapi.NewRecovery{Kind: hubapi.Failover, To: "b"}
	failback = hubapi.NewRecovery{Kind: hubapi.Failback}
	restore  = hubapi.NewRecovery{Kind: hubapi.Restore, Token: enrol.FromSiteToken("of the blank nodes")}
)

func TestFailoverAndFailback(t *testing.T) {
	w := newWorld(t)
	w.lose("a")
	first := w.begin(toB)
	w.expect("stop stop -")
	guestOf := func(host string) error {
		return w.serve(w.as(host), http.MethodGet, wire.PathGuest+"a", nil, &wire.Envelope{})
	}
	if guestOf("b") == nil || w.status("b").MayRead("a") {
		t.Error("the host gets secrets or backups before the owner has given the key")
	}
	w.giveKey()
	w.expect("stop restore -")
	if guestOf("b") != nil || guestOf("c") == nil || !w.status("b").MayRead("a") || !w.status("a").AppsStopped() {
		t.Errorf("while b restores: %+v, %+v", w.status("a"), w.status("b"))
	}
	w.done("b")
	w.done("b")
	if again := w.begin(toB); again.ID != first.ID || again.Phase != hubapi.Done || again.Complete || w.status("b").MayRead("a") {
		t.Errorf("repeated: %+v", again)
	}

	w.refuses(failback, "a is not connected")
	w.refuses(restore, "failback a --new-nodes")
	w.enrol("a", "a1")
	w.begin(failback)
	w.expect("stop run -")
	if ticket := w.giveKey(); ticket != "ticket of b" {
		t.Errorf("the failback reads %s", ticket)
	}
	for _, step := range [][2]string{{"stop backUp -", "b"}, {"restore stop -", "a"}, {"run stop -", "a"}, {"- remove -", "b"}} {
		w.expect(step[0])
		w.done(step[1])
	}
	w.expect("- - -")
	if w.status("a") != nil || w.status("b") != nil || !w.begin(failback).Complete {
		t.Errorf("at the end: %+v, %+v", w.status("a"), w.status("b"))
	}
	for _, event := range []string{"ann site.failover", "ann site.failover.key", "ann site.failback", "system:site:a site.failback.progress"} {
		if !slices.Contains(w.audit, event) {
			t.Errorf("the audit log lacks %q: %q", event, w.audit)
		}
	}
}

func TestConnectedSiteHandsOver(t *testing.T) {
	w := newWorld(t)
	w.begin(toB)
	w.expect("- stop -")
	w.giveKey()
	w.expect("backUp stop -")
	// The last backup goes to a repository that the key does not open.
	w.ask("a", wire.RecoveryReport{Ticket: []byte("new ticket")})
	w.done("a")
	w.expect("stop stop -")
	if ticket := w.giveKey(); ticket != "new ticket" {
		t.Errorf("the host reads %s", ticket)
	}
	w.expect("stop restore -")
}

func TestSiteDiesWhileHandingOver(t *testing.T) {
	w := newWorld(t)
	w.begin(toB)
	w.giveKey()
	w.lose("a")
	w.expect("stop restore -")
}

func TestHostIsLost(t *testing.T) {
	w := newWorld(t)
	w.failOver()
	w.lose("b")
	toC := hubapi.NewRecovery{Kind: hubapi.Failover, To: "c"}
	w.refuses(toC, "--last-backup")
	toC.LastBackup = true
	w.begin(toC)
	if ticket := w.giveKey(); ticket != "ticket of b" {
		t.Errorf("the next host reads %s", ticket)
	}
	w.expect("stop stop restore")
	w.done("c")
	w.done("c")
	w.expect("stop - run") // b may have newer data, and is not told to remove it
}

func TestCancel(t *testing.T) {
	w := newWorld(t)
	w.failOver()
	w.enrol("a", "a1")
	w.begin(failback)
	w.giveKey()
	w.refuses(hubapi.NewRecovery{Kind: hubapi.Failover, To: "c"}, "is under way")
	w.cancel(hubapi.Failback)
	w.expect("stop run -")
	w.cancel(hubapi.Failover)
	w.expect("- - -")
}

func TestRestore(t *testing.T) {
	w := newWorld(t)
	w.refuses(restore, "a is connected")
	w.lose("a")
	w.begin(restore)
	if len(w.tokens) != 1 || w.status("a") == nil {
		t.Fatalf("tokens %v, status %v", w.tokens, w.status("a"))
	}
	w.enrol("a", "a1") // it was only cut off
	w.expect("- - -")
	w.cancel(hubapi.Restore)
	if len(w.tokens) != 0 {
		t.Error("a cancelled restore leaves its token")
	}

	w.lose("a")
	w.begin(restore)
	w.enrol("a", "a2")
	w.expect("stop - -")
	w.ask("a", wire.RecoveryReport{Ticket: []byte("of the blank site")})
	if ticket := w.giveKey(); ticket != "ticket of a" {
		t.Errorf("the restore reads %s", ticket)
	}
	w.expect("restore - -")
	w.done("a")
	w.done("a")
	w.expect("- - -")
	if again := w.begin(restore); again.Phase != hubapi.Done {
		t.Errorf("repeated: %+v", again)
	}
}

func TestBlankNodesThatNobodyAskedFor(t *testing.T) {
	w := newWorld(t)
	blank := wire.RecoveryReport{Blank: true}
	if orders := w.ask("a", blank); len(orders) != 0 {
		t.Errorf("the nodes that made the backup are held: %+v", orders)
	}
	w.enrol("a", "a2")
	if orders := w.ask("a", blank); len(orders) != 1 || !strings.Contains(orders[0].Reason, "atoll fleet site restore a") {
		t.Fatalf("blank nodes get %+v", orders)
	}
	w.cancel(hubapi.Restore)
	if orders := w.ask("a", blank); len(orders) != 0 {
		t.Errorf("they are held again: %+v", orders)
	}
}

func TestRefusals(t *testing.T) {
	old := func(name string) func(*world) {
		return func(w *world) { w.set(name, func(s *api.SiteStatus) { s.Capability = wire.CapabilityStaging }) }
	}
	for want, row := range map[string]struct {
		prepare func(*world)
		request hubapi.NewRecovery
	}{
		"upgrade atoll on a":           {old("a"), toB},
		"b: the site's atoll is older": {old("b"), toB},
		"b is not connected":           {func(w *world) { w.lose("b") }, toB},
		"no admin grant for site a":    {func(w *world) { w.denied = "a" }, restore},
		"no admin grant for site b":    {func(w *world) { w.failOver(); w.denied = "b" }, failback},
		"no admin grant for site c":    {func(w *world) { w.denied = "c" }, hubapi.NewRecovery{Kind: hubapi.Failover, To: "c"}},
		"both need port 9100/TCP":      {func(w *world) { w.assign("a", "LoadBalancer"); w.assign("b", "LoadBalancer") }, toB},
		"--key FILE --empty":           {func(w *world) { w.must(w.rows.DeleteObject(w.t.Context(), "backup-tickets", "a")) }, toB},
		"no backup of claim shop/data": {func(w *world) {
			w.lose("a")
			w.set("a", func(s *api.SiteStatus) { s.Storage = &api.SiteStorage{Volumes: []api.SiteVolume{{Claim: "shop/data"}}} })
		}, restore},
		"run on no other site":     {nil, failback},
		"there is no site":         {nil, hubapi.NewRecovery{Kind: hubapi.Failover, To: "d"}},
		"another site as its host": {nil, hubapi.NewRecovery{Kind: hubapi.Failover, To: "a"}},
		"to skip":                  {nil, hubapi.NewRecovery{Kind: hubapi.Failover, To: "b", Skip: []string{"menu"}}},
		"is not a host name":       {nil, hubapi.NewRecovery{Kind: hubapi.Failover, To: "b", Hosts: map[string]string{"": "A B"}}},
	} {
		w := newWorld(t)
		if row.prepare != nil {
			row.prepare(w)
		}
		before := fmt.Sprint(w.status("a"))
		if w.refuses(row.request, want); fmt.Sprint(w.status("a")) != before {
			t.Errorf("%s: the refused request has changed the site", want)
		}
	}
}
