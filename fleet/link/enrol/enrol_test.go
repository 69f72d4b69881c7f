package enrol_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
)

var quiet = slog.New(slog.DiscardHandler)

// hub is the hub's side over real TLS, with a clock that a test can move.
type hub struct {
	*enrol.Service
	store   *enrol.MemoryStore
	url     string
	roots   []byte
	skew    atomic.Int64
	mu      sync.Mutex
	made    map[string]map[string]string
	revoked []string
}

func (h *hub) now() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }

func startHub(t testing.TB) *hub {
	t.Helper()
	authority, err := enrol.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	h := &hub{store: enrol.NewMemoryStore(), made: map[string]map[string]string{}}
	var handler atomic.Pointer[enrol.Service]
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.Load().ServeHTTP(w, r) }))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	t.Cleanup(server.Close)
	h.url = server.URL
	h.roots = pemOf(server)
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	h.Service = enrol.NewService(enrol.Config{
		Store: h.store, Authority: authority, Roots: h.roots, Now: h.now, Log: quiet,
		Keys:       func() []wire.PublicKey { return []wire.PublicKey{{ID: "k", Key: key[ed25519.SeedSize:]}} },
		SigningKey: func() ed25519.PrivateKey { return key },
		CheckedIn:  func(context.Context, string, enrol.Site, enrol.Site) error { return nil },
		Enrolled: func(_ context.Context, site string, _ bool, labels map[string]string) error {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.made[site] = labels
			return nil
		},
		Revoked: func(site, _ string) { h.revoked = append(h.revoked, site) },
	})
	handler.Store(h.Service)
	return h
}

func pemOf(s *httptest.Server) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
}

func (h *hub) client() enrol.Client { return enrol.Client{URL: h.url, Roots: h.roots} }

func (h *hub) token(t testing.TB, spec enrol.TokenSpec) string {
	t.Helper()
	_, text, err := h.CreateToken(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func newIdentity(t testing.TB, h *hub) enrol.Identity {
	t.Helper()
	id, err := enrol.NewIdentity(h.url)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func (h *hub) enrol(t testing.TB, id enrol.Identity, token, wish string) (enrol.Identity, error) {
	t.Helper()
	answer, err := h.client().Enrol(t.Context(), id, enrol.Request{Token: token, Site: wish, Node: "n1"})
	id.Site, id.Certificate, id.Keys, id.Roots = answer.Site, answer.Certificate, answer.Keys, answer.Roots
	return id, err
}

func (h *hub) authenticate(t testing.TB, id enrol.Identity) (string, error) {
	t.Helper()
	leaf, err := id.Leaf()
	if err != nil {
		t.Fatal(err)
	}
	return h.Authenticate(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), leaf, wire.Hello{})
}

func TestTokenOfOneSite(t *testing.T) {
	h := startHub(t)
	token := h.token(t, enrol.TokenSpec{Site: "store-1", Labels: map[string]string{"region": "south"}})
	id, err := h.enrol(t, newIdentity(t, h), token, "something-else")
	if err != nil || id.Site != "store-1" {
		t.Fatalf("%q, %v", id.Site, err)
	}
	if site, err := h.authenticate(t, id); err != nil || site != "store-1" {
		t.Errorf("channel: %q, %v", site, err)
	}
	if h.made["store-1"]["region"] != "south" {
		t.Errorf("labels %v", h.made)
	}
	if _, err := h.enrol(t, id, token, ""); err != nil {
		t.Errorf("the same key again, because the answer was lost: %v", err)
	}
	_, err = h.enrol(t, newIdentity(t, h), token, "")
	if !errors.Is(err, enrol.ErrRefused) || !strings.Contains(err.Error(), "used before") {
		t.Errorf("stolen token: %v", err)
	}
	if site, err := h.authenticate(t, id); err != nil || site != "store-1" {
		t.Errorf("after the theft: %q, %v", site, err)
	}
}

func TestTokensThatAreRefused(t *testing.T) {
	h := startHub(t)
	good := h.token(t, enrol.TokenSpec{Site: "a"})
	old := h.token(t, enrol.TokenSpec{Site: "b", Expires: h.now().Add(time.Hour)})
	h.skew.Store(int64(2 * time.Hour))
	flip := "a"
	if good[20] == 'a' {
		flip = "b"
	}
	for name, row := range map[string]struct{ token, want string }{
		"expired":       {old, "expired"},
		"not whole":     {good[:30], "not copied whole"},
		"one character": {good[:20] + flip + good[21:], "not valid"},
		"of nobody":     {"atollhub1.aaaaaaaa." + strings.Repeat("a", 32), "not valid"},
	} {
		if _, err := h.enrol(t, newIdentity(t, h), row.token, "x"); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTokenOfAGroupCountsItsUses(t *testing.T) {
	h := startHub(t)
	token := h.token(t, enrol.TokenSpec{Uses: 5, Labels: map[string]string{"group": "south"}})
	var in, out atomic.Int32
	var wg sync.WaitGroup
	for i := range 20 {
		id := newIdentity(t, h)
		wg.Go(func() {
			if _, err := h.enrol(t, id, token, fmt.Sprintf("store-%d", i)); err == nil {
				in.Add(1)
			} else if errors.Is(err, enrol.ErrRefused) {
				out.Add(1)
			}
		})
	}
	wg.Wait()
	if in.Load() != 5 || out.Load() != 15 {
		t.Errorf("%d in, %d out", in.Load(), out.Load())
	}
}

func TestNobodyTakesTheNameOfAnotherSite(t *testing.T) {
	h := startHub(t)
	group, early := h.token(t, enrol.TokenSpec{Uses: 2}), h.token(t, enrol.TokenSpec{Site: "store-1"})
	if _, err := h.enrol(t, newIdentity(t, h), group, "store-1"); err != nil {
		t.Fatal(err)
	}
	second := newIdentity(t, h)
	if _, err := h.enrol(t, second, group, "store-1"); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("a second key for the same name: %v", err)
	}
	if _, err := h.Revoke(t.Context(), "store-1", "rebuilt", true); err != nil {
		t.Fatal(err)
	}
	for name, token := range map[string]string{"of the group": group, "of the site, from before": early} {
		if _, err := h.enrol(t, newIdentity(t, h), token, "store-1"); !errors.Is(err, enrol.ErrRefused) || !strings.Contains(remedy.Of(err), "token create --site store-1") {
			t.Errorf("the thief is the site again, with a token %s: %v", name, err)
		}
	}
	if id, err := h.enrol(t, second, group, "store-2"); err != nil || id.Site != "store-2" {
		t.Errorf("a box that was refused cannot take another name: %q, %v", id.Site, err)
	}
	if _, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "store-1"}), ""); err != nil {
		t.Errorf("the rebuilt shop: %v", err)
	}
}

// Whoever steals a box has the token with which it came. When the site is revoked it opens the door to nobody any more.
func TestStolenTokenOfAGroup(t *testing.T) {
	h := startHub(t)
	token := h.token(t, enrol.TokenSpec{Uses: 10, Labels: map[string]string{"group": "south"}})
	for _, name := range []string{"store-1", "store-2", "quick-thief"} {
		if _, err := h.enrol(t, newIdentity(t, h), token, name); err != nil {
			t.Fatal(err)
		}
	}
	ended, err := h.Revoke(t.Context(), "store-1", "a box was stolen", false)
	if err != nil || ended == nil || len(ended.Uses) != 3 || ended.Uses[2].Site != "quick-thief" {
		t.Fatalf("who came with the token: %+v, %v", ended, err)
	}
	for _, name := range []string{"store-1", "store-3", "quick-thief"} {
		answer, err := h.client().Enrol(t.Context(), newIdentity(t, h), enrol.Request{Token: token, Site: name, Node: "n1"})
		if err != nil || !answer.Waiting || answer.Certificate != nil {
			t.Errorf("the thief as %s: %+v, %v", name, answer, err)
		}
	}
	// A shop that is being built with the same token is not stuck: a person compares the code.
	honest := newIdentity(t, h)
	answer, err := h.client().Enrol(t.Context(), honest, enrol.Request{Token: token, Site: "store-4", Node: "n1"})
	if err != nil || !answer.Waiting {
		t.Fatalf("%+v, %v", answer, err)
	}
	list, _ := h.store.Waiting(t.Context())
	if len(list) != 4 || !strings.Contains(list[3].Note, "ended when store-1 was revoked") {
		t.Errorf("waiting: %+v", list)
	}
	if err := h.Approve(t.Context(), answer.Code, "store-4", "anna", map[string]string{"tills": "4"}); err != nil {
		t.Fatal(err)
	}
	if id, err := h.enrol(t, honest, token, "store-4"); err != nil || id.Site != "store-4" {
		t.Errorf("approved: %q, %v", id.Site, err)
	}
	if got := h.made["store-4"]; got["group"] != "south" || got["tills"] != "4" {
		t.Errorf("its labels: %v", got)
	}
}

func TestWaitingRoom(t *testing.T) {
	h := startHub(t)
	id := newIdentity(t, h)
	answer, err := h.client().Enrol(t.Context(), id, enrol.Request{Site: "wish\x1b[31m", Node: "n1"})
	if err != nil || !answer.Waiting || answer.Code == "" {
		t.Fatalf("%+v, %v", answer, err)
	}
	list, _ := h.store.Waiting(t.Context())
	if len(list) != 1 || list[0].ID != answer.Code || strings.ContainsRune(list[0].Wish, '\x1b') {
		t.Fatalf("waiting: %+v", list)
	}
	if err := h.Approve(t.Context(), "zzzz-zzzz", "store-1", "anna", nil); !errors.Is(err, enrol.ErrNotFound) {
		t.Errorf("a code of nobody: %v", err)
	}
	if err := h.Approve(t.Context(), answer.Code, "store-1", "anna", map[string]string{"a": "b"}); err != nil {
		t.Fatal(err)
	}
	if stranger, err := h.client().Enrol(t.Context(), newIdentity(t, h), enrol.Request{Node: "n2"}); err != nil || !stranger.Waiting {
		t.Errorf("another key comes in with the approval: %+v, %v", stranger, err)
	}
	if id, err = h.enrol(t, id, "", ""); err != nil || id.Site != "store-1" {
		t.Fatalf("approved: %q, %v", id.Site, err)
	}
	for i := range 250 { // spam
		if _, err := h.client().Enrol(t.Context(), newIdentity(t, h), enrol.Request{Node: fmt.Sprint(i)}); err != nil {
			if !strings.Contains(err.Error(), "wait already") {
				t.Fatal(err)
			}
			return
		}
	}
	t.Error("the waiting room has no walls")
}

// A box that was told where the hub is, and nothing else, shows what it makes of the token with which its site was formed.
func TestSiteWithoutATokenForTheHubWaits(t *testing.T) {
	h := startHub(t)
	id, token := newIdentity(t, h), enrol.FromSiteToken("atoll1.site.3.0.x.y")
	ask := func() wire.Enrolled {
		t.Helper()
		answer, err := h.client().Enrol(t.Context(), id, enrol.Request{Token: token, Made: true, Site: enrol.Nameless, Node: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	answer := ask()
	if !answer.Waiting || answer.Code == "" {
		t.Fatalf("%+v", answer)
	}
	if err := h.Approve(t.Context(), answer.Code, "store-1", "anna", nil); err != nil {
		t.Fatal(err)
	}
	if answer := ask(); answer.Site != "store-1" || len(answer.Certificate) == 0 {
		t.Errorf("approved: %+v", answer)
	}
	// Who was given a token that is not one of this hub is told so.
	if _, err := h.enrol(t, newIdentity(t, h), token, "store-2"); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("a wrong token: %v", err)
	}
}

// One sender of nonsense keeps nobody out, and several do so only while they go on.
func TestFloodOfTheWaitingRoom(t *testing.T) {
	h := startHub(t)
	flood := func(from string) (let int) {
		for i := range 60 {
			key := fmt.Sprint(from, i)
			if err := enrol.Tidy(t.Context(), h.Service, key, from); err != nil {
				continue
			}
			let++
			err := h.store.ChangeWaiting(t.Context(), key, func(w *enrol.Waiting) error {
				w.Key, w.From, w.Seen = key, from, h.now()
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		return let
	}
	for _, from := range []string{"192.0.2.1", "2001:db8::1", "192.0.2.3", "192.0.2.4"} {
		if n := flood(from); n != 50 {
			t.Errorf("%d from %s were let in", n, from)
		}
	}
	if n := flood("2001:db8::2"); n != 0 {
		t.Errorf("%d more from a neighbouring address", n)
	}
	honest := enrol.Request{Node: "n1"}
	if _, err := h.client().Enrol(t.Context(), newIdentity(t, h), honest); err == nil || !strings.Contains(err.Error(), "wait already") {
		t.Errorf("the waiting room has no walls: %v", err)
	}
	h.skew.Store(int64(10 * time.Minute)) // the flood has ended
	if answer, err := h.client().Enrol(t.Context(), newIdentity(t, h), honest); err != nil || !answer.Waiting {
		t.Errorf("after the flood: %+v, %v", answer, err)
	}
}

func TestRenew(t *testing.T) {
	h := startHub(t)
	id, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "store-1"}), "")
	if err != nil {
		t.Fatal(err)
	}
	h.skew.Store(int64(400 * 24 * time.Hour)) // closed for more than a year
	if _, err := h.authenticate(t, id); !errors.Is(err, enrol.ErrExpired) {
		t.Errorf("an expired certificate opens a channel: %v", err)
	}
	answer, err := h.client().Renew(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	stolen := newIdentity(t, h) // the certificate is no secret, the key is
	stolen.Certificate, stolen.Site = answer.Certificate, "store-1"
	if _, err := h.client().Renew(t.Context(), stolen); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("renewed without the key: %v", err)
	}
	id.Certificate = answer.Certificate
	if site, err := h.authenticate(t, id); err != nil || site != "store-1" {
		t.Errorf("renewed: %q, %v", site, err)
	}
	if _, err := h.Revoke(t.Context(), "store-1", "stolen", false); err != nil {
		t.Fatal(err)
	}
	if _, err := h.authenticate(t, id); !errors.Is(err, enrol.ErrRevoked) {
		t.Errorf("revoked, and in: %v", err)
	}
	if _, err := h.client().Renew(t.Context(), id); !errors.Is(err, enrol.ErrRefused) || !strings.Contains(err.Error(), "stolen") {
		t.Errorf("revoked, and renewed: %v", err)
	}
	if len(h.revoked) != 1 {
		t.Errorf("the channel was told %d times", len(h.revoked))
	}
	if other := startHub(t); true {
		if _, err := other.authenticate(t, id); !errors.Is(err, enrol.ErrUnknown) {
			t.Errorf("a certificate of another hub: %v", err)
		}
	}
}

func TestClockOfADay(t *testing.T) {
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		h := startHub(t)
		h.skew.Store(int64(skew)) // of the hub, seen from the site: the same as the site's in the other direction
		id, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "store-1", Expires: h.now().Add(time.Hour)}), "")
		if err != nil {
			t.Fatalf("%s: %v", skew, err)
		}
		leaf, err := id.Leaf()
		if err != nil {
			t.Fatal(err)
		}
		if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
			t.Errorf("%s: TLS of either side would refuse a certificate of %s to %s", skew, leaf.NotBefore, leaf.NotAfter)
		}
		if _, err := h.authenticate(t, id); err != nil {
			t.Errorf("%s: %v", skew, err)
		}
	}
}

func TestPinnedHub(t *testing.T) {
	h := startHub(t)
	token := h.token(t, enrol.TokenSpec{Site: "store-1"})
	client := enrol.Client{URL: h.url} // knows no authority
	answer, err := client.Enrol(t.Context(), newIdentity(t, h), enrol.Request{Token: token})
	if err != nil || !bytes.Equal(answer.Roots, h.roots) {
		t.Fatalf("%v", err)
	}
	token = h.token(t, enrol.TokenSpec{Site: "store-2", Roots: []byte("of another hub")})
	if _, err := client.Enrol(t.Context(), newIdentity(t, h), enrol.Request{Token: token}); err == nil || !strings.Contains(err.Error(), "not the hub") {
		t.Errorf("somebody else was told the token: %v", err)
	}
}

func TestSiteTokenIsTheTokenForTheHub(t *testing.T) {
	h := startHub(t)
	const site = "atoll1.store-1.3.0.abcdefghijkmnpqrstuvwxyz23.abcdefgh"
	shown := enrol.FromSiteToken(site)
	if text := h.token(t, enrol.TokenSpec{Site: "store-1", Text: shown}); text != shown {
		t.Errorf("printed %q", text)
	}
	if strings.Contains(shown, "abcdefghijk") {
		t.Error("the site token itself leaves the boxes")
	}
	if id, err := h.enrol(t, newIdentity(t, h), shown, ""); err != nil || id.Site != "store-1" {
		t.Errorf("%q, %v", id.Site, err)
	}
}

// Hundreds of shops are installed with one line. None has a name, and each gets one.
func TestSitesOfAGroupGetNames(t *testing.T) {
	h := startHub(t)
	token := h.token(t, enrol.TokenSpec{Labels: map[string]string{"group": "South"}, Uses: 4, Text: enrol.FromSiteToken("atoll1.site.3.0.x.y")})
	names := map[string]bool{}
	for _, wish := range []string{enrol.Nameless, enrol.Nameless, ""} {
		id := newIdentity(t, h)
		in, err := h.enrol(t, id, token, wish)
		if err != nil || !strings.HasPrefix(in.Site, "south-") {
			t.Fatalf("%q, %v", in.Site, err)
		}
		if again, err := h.enrol(t, id, token, wish); err != nil || again.Site != in.Site {
			t.Errorf("%s is called %q when its answer was lost, %v", in.Site, again.Site, err)
		}
		names[in.Site] = true
	}
	if len(names) != 3 {
		t.Errorf("three shops are called %v", names)
	}
	if in, err := h.enrol(t, newIdentity(t, h), token, "store-0421"); err != nil || in.Site != "store-0421" {
		t.Errorf("a name that was chosen: %q, %v", in.Site, err)
	}
}

func TestAuthorityIsKept(t *testing.T) {
	dir := t.TempDir()
	a, err := enrol.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	b, err := enrol.OpenAuthority(dir)
	if err != nil || !a.Certificate().Equal(b.Certificate()) {
		t.Errorf("opened again: %v", err)
	}
}

func FuzzService(f *testing.F) {
	h := startHub(f)
	id, err := h.enrol(f, newIdentity(f, h), h.token(f, enrol.TokenSpec{Site: "a"}), "")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(wire.PathEnrol, []byte(`{"token":"atollhub1.aaaaaaaa.b","csr":"AAAA"}`))
	f.Add(wire.PathRenew, append(append([]byte(`{"certificate":"`), id.Certificate...), '"', '}'))
	f.Fuzz(func(t *testing.T, path string, body []byte) {
		if path != wire.PathEnrol {
			path = wire.PathRenew
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
		if w.Code == http.StatusOK || w.Code == http.StatusInternalServerError {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
	})
}

func FuzzParseToken(f *testing.F) {
	f.Add("atollhub1.aaaaaaaa." + strings.Repeat("b", 32) + ".c")
	f.Fuzz(func(t *testing.T, text string) {
		if id, secret, _, err := enrol.ParseToken(text); err == nil && (len(id) != 8 || len(secret) != 32) {
			t.Fatal(id, secret)
		}
	})
}
