package hubkeys

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/security/pki"
)

var (
	quiet  = slog.New(slog.DiscardHandler)
	phases = []hubapi.RekeyPhase{hubapi.RekeyStarted, hubapi.RekeySwitched, hubapi.RekeyFinished}
)

// testHub opens a data directory as the hub does, and serves enrolment with its keys.
type testHub struct {
	t     *testing.T
	dir   string
	url   string
	store *enrol.MemoryStore
	now   atomic.Pointer[process]
}

type process struct {
	*enrol.Service
	plan    *Plan
	serving tls.Certificate
	keys    *content.Keys
	ring    *secrets.Keyring
}

func newTestHub(t *testing.T) *testHub {
	h := &testHub{t: t, dir: t.TempDir(), store: enrol.NewMemoryStore()}
	h.restart()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.now.Load().ServeHTTP(w, r) }))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{Certificates: []tls.Certificate{h.now.Load().serving}}, nil
	}}
	server.StartTLS()
	t.Cleanup(server.Close)
	h.url = server.URL
	return h
}

func (h *testHub) restart() {
	h.t.Helper()
	checktest.NoError(h.t, Apply(h.dir))
	set, err := pki.Ensure(h.dir, pki.Subject{NodeName: "hub"}, pki.NewClock(h.dir, time.Time{}), quiet)
	checktest.NoError(h.t, err)
	p := &process{
		plan: checktest.Must(Load(h.dir)), serving: checktest.Must(tls.LoadX509KeyPair(set.APIServer, set.APIServer)),
		keys: checktest.Must(content.LoadKeys(filepath.Join(h.dir, "signing"))), ring: checktest.Must(secrets.LoadKeyring(filepath.Join(h.dir, ageFile))),
	}
	p.Service = enrol.NewService(enrol.Config{
		Store: h.store, Authority: checktest.Must(enrol.OpenAuthority(filepath.Join(h.dir, "site-ca"))), Keys: p.keys.Public,
		Roots: h.ca(), KeyChange: checktest.Must(p.plan.KeyChange(nil)), Log: quiet,
	})
	h.now.Store(p)
}

func (h *testHub) ca() []byte { return checktest.Must(os.ReadFile(pki.PathsIn(h.dir).ServerCA.Cert)) }

func (h *testHub) save(to hubapi.RekeyPhase) *Plan {
	h.t.Helper()
	next, err := h.now.Load().plan.advance(to, checktest.Must(readKeySet(h.dir)), time.Now())
	checktest.NoError(h.t, err)
	checktest.NoError(h.t, next.save(h.dir))
	return next
}

func (h *testHub) step(steps ...hubapi.RekeyPhase) {
	h.t.Helper()
	for _, to := range steps {
		h.save(to)
		h.restart()
	}
}

func (h *testHub) token(site string) string {
	_, text, err := h.now.Load().CreateToken(h.t.Context(), enrol.TokenSpec{Site: site})
	checktest.NoError(h.t, err)
	return text
}

func (h *testHub) copyOfDir() string {
	dir := h.t.TempDir()
	checktest.NoError(h.t, os.CopyFS(dir, os.DirFS(h.dir)))
	return dir
}

type testSite struct {
	hub    *testHub
	caFile []byte
	id     enrol.Identity
}

func (h *testHub) enrol(token string, caFile []byte) (*testSite, error) {
	s := &testSite{hub: h, caFile: caFile, id: checktest.Must(enrol.NewIdentity(h.url))}
	return s, s.take(s.client().Enrol(h.t.Context(), s.id, enrol.Request{Token: token}))
}

func (s *testSite) client() enrol.Client {
	return enrol.Client{URL: s.hub.url, Roots: s.caFile}.For(s.id)
}

func (s *testSite) take(a wire.Enrolled, err error) error {
	if err == nil {
		s.id.Site, s.id.Certificate, s.id.Keys, s.id.Roots = a.Site, a.Certificate, a.Keys, a.Roots
	}
	return err
}

func (s *testSite) authenticate() error {
	request := new(http.Request).WithContext(s.hub.t.Context())
	_, err := s.hub.now.Load().AuthenticateAgent(request, checktest.Must(s.id.Leaf()), wire.Hello{})
	return err
}

// connect does what a site's agent does, up to a checked signature.
func (s *testSite) connect() error {
	ctx := s.hub.t.Context()
	if _, err := s.client().Time(ctx); err != nil {
		return err
	}
	err := s.authenticate()
	if errors.Is(err, enrol.ErrExpired) {
		err = errors.Join(s.take(s.client().Renew(ctx, s.id)), s.authenticate())
	}
	return errors.Join(err, wire.VerifyDesired(checktest.Must(wire.SealDesired(&wire.Desired{}, s.hub.now.Load().keys.Current())), s.id.Keys))
}

func TestSitesFollowFromAnyPhase(t *testing.T) {
	h := newTestHub(t)
	oldCA := h.ca()
	site := func(name string) *testSite { return checktest.Must(h.enrol(h.token(name), oldCA)) }
	always, late, never := site("always"), site("late"), site("never")
	for round := range 2 {
		old := h.now.Load()
		h.step(hubapi.RekeyStarted)
		checktest.NoError(t, always.connect())
		h.step(hubapi.RekeySwitched)
		if _, err := h.now.Load().Authenticate(new(http.Request), checktest.Must(late.id.Leaf()), wire.Hello{}); err != nil {
			t.Errorf("a server without quorum, which cannot renew: %v", err)
		}
		checktest.NoError(t, errors.Join(always.connect(), late.connect()))
		for name, has := range map[string]bool{"always": true, "late": true, "never": false} {
			known := checktest.Must(h.store.Site(t.Context(), name))
			if pending := pendingSite(known, &api.SiteStatus{}, h.now.Load().plan, time.Now()); (pending == nil) != has {
				t.Errorf("round %d: site %s is pending for %v", round, name, pending)
			}
		}
		h.step(hubapi.RekeyFinished)
		checktest.NoError(t, errors.Join(always.authenticate(), always.connect(), late.connect()))
		if err := never.authenticate(); !errors.Is(err, enrol.ErrUnknown) || !strings.Contains(remedy.Of(err), "token create --site never") {
			t.Errorf("a certificate of the old site CA: %v; %s", err, remedy.Of(err))
		}
		present := h.now.Swap(old)
		if _, err := always.client().Time(t.Context()); !errors.As(err, &x509.UnknownAuthorityError{}) {
			t.Errorf("a site with the old CA in its hub-ca-file answers a hub with the old keys: %v", err)
		}
		if err := wire.VerifyDesired(checktest.Must(wire.SealDesired(&wire.Desired{}, old.keys.Current())), always.id.Keys); err == nil {
			t.Error("a site accepts the old signing key")
		}
		h.now.Store(present)
	}
	if id := h.now.Load().plan.HubID; id != enrol.Pin(oldCA) {
		t.Errorf("the hub's ID for its parent has become %s", id)
	}
}

func TestTokensWorkUntilTheFinish(t *testing.T) {
	h := newTestHub(t)
	before, tooLate := h.token("a"), h.token("b")
	h.step(hubapi.RekeyStarted)
	started := h.token("c")
	h.step(hubapi.RekeySwitched)
	switched, kept := h.token("d"), h.token("e")
	for _, token := range []string{before, started, switched} {
		s, err := h.enrol(token, nil)
		checktest.NoError(t, err)
		checktest.NoError(t, s.authenticate())
	}
	h.step(hubapi.RekeyFinished)
	late, err := h.enrol(kept, nil)
	checktest.NoError(t, err)
	checktest.NoError(t, late.authenticate())
	if left := pendingSite(checktest.Must(h.store.Site(t.Context(), "e")), &api.SiteStatus{}, h.now.Load().plan, time.Now()); left != nil {
		t.Errorf("a site that has enrolled after the finish counts as left behind: %+v", left)
	}
	if _, err := h.enrol(tooLate, nil); !strings.Contains(remedy.Of(err), "new token") {
		t.Errorf("a token that pins the old CA: %v", err)
	}
}

func TestAHubIsKilledAfterAnyFile(t *testing.T) {
	h := newTestHub(t)
	site := checktest.Must(h.enrol(h.token("a"), h.ca()))
	for _, to := range phases {
		files, saved := h.save(to).files(), h.dir
		names := slices.Sorted(maps.Keys(files))
		for written := range names {
			h.dir = saved
			h.dir = h.copyOfDir()
			for _, name := range names[:written+1] {
				checktest.NoError(t, writeOrRemove(filepath.Join(h.dir, name), files[name]))
			}
			h.restart()
			if err := site.connect(); err != nil {
				t.Errorf("%s, killed after %s: %v", to, names[written], err)
			}
		}
	}
}

func TestNoOldKeyIsLeftButTheAgeKey(t *testing.T) {
	h := newTestHub(t)
	read := func() (all []byte) {
		checktest.NoError(t, filepath.WalkDir(h.dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				all = append(all, checktest.Must(os.ReadFile(path))...)
			}
			return err
		}))
		return all
	}
	before, oldRing := read(), h.now.Load().ring
	h.step(phases...)
	after, keys := read(), 0
	for _, rest := range bytes.Split(before, []byte("PRIVATE KEY-----\n"))[1:] {
		if line, _, _ := bytes.Cut(rest, []byte("\n")); bytes.HasPrefix(line, []byte("M")) {
			if keys++; bytes.Contains(after, line) {
				t.Errorf("private key %d is still there", keys)
			}
		}
	}
	if keys < 20 {
		t.Errorf("only %d keys were compared", keys)
	}
	p := h.now.Load()
	derived := func(ring *secrets.Keyring) [][]byte { return checktest.Must(ring.Derive("a recording")) }
	all := derived(checktest.Must(p.plan.WithRetired(p.ring)))
	if len(derived(p.ring)) != 1 || len(all) != 2 || !bytes.Equal(all[1], derived(oldRing)[0]) {
		t.Error("the old age key must open old recordings, and no push")
	}
}

func TestThePlanGivesAnOldBackupTheNewKeys(t *testing.T) {
	h := newTestHub(t)
	site := checktest.Must(h.enrol(h.token("a"), h.ca()))
	backup := h.copyOfDir()
	for _, to := range phases {
		h.step(to)
		checktest.NoError(t, site.connect())
	}
	checktest.NoError(t, h.now.Load().plan.save(backup))
	h.dir = backup
	h.restart()
	checktest.NoError(t, site.connect())
}

func TestReplicasAgreeOnTheNewerPlan(t *testing.T) {
	h := newTestHub(t)
	h.step(hubapi.RekeyStarted)
	started, behind := h.now.Load().plan, h.copyOfDir()
	h.step(hubapi.RekeySwitched)
	shared := map[string][]byte{"kept": []byte("x")}
	checktest.NoError(t, started.share(shared))
	install := func(files map[string][]byte) error {
		if len(files) != 1 || files["kept"] == nil {
			t.Errorf("compared with the data directory: %v", slices.Collect(maps.Keys(files)))
		}
		return nil
	}
	if changed, err := Reconcile(h.dir, shared, install); err != nil || !changed {
		t.Fatalf("a restored database: changed %v, %v", changed, err)
	}
	foreign := errors.New("another hub")
	if _, err := Reconcile(behind, shared, func(map[string][]byte) error { return foreign }); !errors.Is(err, foreign) || checktest.Must(Load(behind)).Phase != started.Phase {
		t.Errorf("the directory of another hub: %v", err)
	}
	if changed, err := Reconcile(behind, shared, install); err != nil || changed || checktest.Must(Load(behind)).Phase != hubapi.RekeySwitched {
		t.Errorf("a replica that was down: changed %v, %v", changed, err)
	}
}

func TestStepsKeepTheirOrder(t *testing.T) {
	h := newTestHub(t)
	for _, row := range []struct {
		at      hubapi.RekeyPhase
		refused []hubapi.RekeyPhase
	}{
		{hubapi.RekeyNone, phases[1:]}, {hubapi.RekeyStarted, phases[2:]}, {hubapi.RekeySwitched, phases[:1]}, {hubapi.RekeyFinished, phases[1:2]},
	} {
		if row.at != hubapi.RekeyNone {
			h.step(row.at)
		}
		p := h.now.Load().plan
		for _, to := range phases {
			next, err := p.advance(to, checktest.Must(readKeySet(h.dir)), time.Now())
			if (remedy.Of(err) != "") != slices.Contains(row.refused, to) || (to == row.at && next != p) {
				t.Errorf("from %s to %s: %v", row.at, to, err)
			}
		}
	}
	forced := hubapi.HubRekeyStep{Phase: hubapi.RekeyFinished, Force: true}
	if refusal(forced, hubapi.HubRekey{Restart: []string{"b"}}) == nil || refusal(forced, hubapi.HubRekey{Pending: make([]hubapi.Pending, 1)}) != nil {
		t.Error("--force must pass over what is pending, and not over a missing restart")
	}
}

func TestSettingsWithCopiesOfOldKeysAreRefused(t *testing.T) {
	h := newTestHub(t)
	ca, p := h.ca(), h.save(hubapi.RekeyStarted)
	for _, s := range []*Service{{APIArgs: []string{"client-ca-file=/etc/users.crt"}}, {URLRoots: ca}} {
		if remedy.Of(s.checkSettings(p)) == "" {
			t.Errorf("accepted: %v, %d bytes of CAs", s.APIArgs, len(s.URLRoots))
		}
	}
	checktest.NoError(t, (&Service{APIArgs: []string{"oidc-ca-file=x"}, URLRoots: newTestHub(t).ca()}).checkSettings(p))
}

func TestAnEncryptedSiteGetsTimeForItsShares(t *testing.T) {
	p, now := &Plan{ID: "x", Phase: hubapi.RekeySwitched}, time.Now()
	known, st := enrol.Site{Key: "k", HubKeys: p.Mark(), Renewed: now}, &api.SiteStatus{Nodes: []api.SiteNode{{DiskID: "d"}}}
	if pendingSite(known, st, p, now) == nil || pendingSite(known, st, p, now.Add(diskShareDelay)) != nil {
		t.Error("the site must be pending for diskShareDelay")
	}
}

func TestAForcedFinishListsTheSitesThatItLeftBehind(t *testing.T) {
	p, now := &Plan{ID: "x", Phase: hubapi.RekeyFinished}, time.Now()
	for name, row := range map[string]struct {
		known enrol.Site
		want  bool
	}{
		"offline since the start": {enrol.Site{Key: "k", HubKeys: "x-started"}, true},
		"followed":                {enrol.Site{Key: "k", HubKeys: "x-switched"}, false},
		"revoked":                 {enrol.Site{Key: "k", Revoked: now}, false},
		"never connected":         {enrol.Site{}, false},
	} {
		got := pendingSite(row.known, &api.SiteStatus{}, p, now)
		if row.want != (got != nil) || (row.want && !strings.Contains(got[0].Remedy, "revoke --keep-token")) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestStaleSecretsAreNamed(t *testing.T) {
	oldRing, newRing := newTestHub(t).now.Load().ring, newTestHub(t).now.Load().ring
	bundle := wire.Bundle{App: "web"}
	for name, ring := range map[string]*secrets.Keyring{"till": oldRing, "db": newRing} {
		manifest := "{apiVersion: v1, kind: Secret, metadata: {name: " + name + "}, stringData: {pin: '1'}}"
		var object wire.Manifest
		encrypted := checktest.Must(secrets.Encrypt([]byte(manifest), []string{ring.Recipient()}, "", time.Now()))
		checktest.NoError(t, yaml.Unmarshal(encrypted, &object))
		bundle.Objects = append(bundle.Objects, object)
	}
	data, _, err := bundle.Encode()
	checktest.NoError(t, err)
	release := &api.Release{Spec: api.ReleaseSpec{Apps: []api.ReleaseApp{{Name: "web", Variants: []api.Variant{{Digest: "a"}, {Digest: "b"}}}}}}
	release.Name = "r-000007"
	got, err := Fleet{
		Newest: func(context.Context) (*api.Release, error) { return release, nil },
		Bundle: func(wire.Digest) ([]byte, error) { return data, nil },
	}.pendingSecrets(t.Context(), newRing)
	if err != nil || len(got) != 1 || got[0].Why != "the new key cannot decrypt Secret till in r-000007" || !strings.Contains(got[0].Remedy, "sops rotate") {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestABadPlanChangesNothing(t *testing.T) {
	h := newTestHub(t)
	ca := h.ca()
	h.save(hubapi.RekeyStarted)
	path := filepath.Join(h.dir, PlanFile)
	good := string(checktest.Must(os.ReadFile(path)))
	for _, bad := range []string{"", "{}", good[:len(good)/2], strings.Replace(good, "AGE-SECRET-KEY-1", "AGE-SECRET-KEY-2", 1), strings.Replace(good, `"format": 1`, `"format": 2`, 1)} {
		checktest.NoError(t, os.WriteFile(path, []byte(bad), 0o600))
		err := Apply(h.dir)
		if remedy.Of(err) == "" || !bytes.Equal(h.ca(), ca) || errors.Is(err, versioned.ErrNewer) != strings.Contains(bad, `"format": 2`) {
			t.Errorf("%.20q: %v", bad, err)
		}
	}
}
