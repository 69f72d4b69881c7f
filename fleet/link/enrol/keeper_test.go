package enrol_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
)

// shared is one value, as three servers of a site see it.
type shared struct {
	mu       sync.Mutex
	value    []byte
	revision int64
}

func (s *shared) Get(context.Context) ([]byte, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Clone(s.value), s.revision, nil
}

func (s *shared) Put(_ context.Context, value []byte, revision int64) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if revision != s.revision {
		return false, nil
	}
	s.value, s.revision = bytes.Clone(value), s.revision+1
	return true, nil
}

// servers are those of one site. They keep their disks when they are started again.
type servers struct {
	t      *testing.T
	hub    *hub
	common shared
	dirs   []string
	leader atomic.Int32 // 9: for a moment all believe that they lead
}

func threeServers(t *testing.T, h *hub) *servers {
	return &servers{t: t, hub: h, dirs: []string{t.TempDir(), t.TempDir(), t.TempDir()}}
}

// run starts the servers with a token, until all of them have an identity that is to the test's liking, and stops them.
func (s *servers) run(token string, ok func(enrol.Identity) bool) enrol.Identity {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var keepers []*enrol.Keeper
	for i, dir := range s.dirs {
		k, err := enrol.NewKeeper(enrol.KeeperConfig{
			Client: s.hub.client(), Token: token, Node: fmt.Sprint("n", i), File: filepath.Join(dir, "hub", "identity.json"), Shared: &s.common,
			Secret: []byte("of the site"), Leading: func() bool { return s.leader.Load() == int32(i) || s.leader.Load() == 9 }, Log: quiet,
		})
		if err != nil {
			s.t.Fatal(err)
		}
		keepers = append(keepers, k)
		wg.Go(func() { _ = k.Run(ctx, func() {}) })
	}
	end := time.Now().Add(30 * time.Second)
	for _, k := range keepers {
		for {
			if id, has := k.Identity(); has && ok(id) {
				break
			}
			if time.Now().After(end) {
				s.t.Fatalf("not enrolled: %v", k.Problem())
			}
			k.Renew() // wakes it
			<-time.After(20 * time.Millisecond)
		}
	}
	first, _ := keepers[0].Identity()
	for _, k := range keepers {
		if id, _ := k.Identity(); !bytes.Equal(id.Key, first.Key) || id.Site != "store-1" {
			s.t.Error("servers of one site have several keys")
		}
	}
	return first
}

func anyIdentity(enrol.Identity) bool { return true }

func TestThreeServersAreOneSite(t *testing.T) {
	h := startHub(t)
	s := threeServers(t, h)
	s.leader.Store(9)
	s.run(h.token(t, enrol.TokenSpec{Site: "store-1"}), anyIdentity)
	if bytes.Contains(s.common.value, []byte("store-1")) {
		t.Error("the identity lies in the datastore in the clear")
	}
	tokens, _ := h.store.Tokens(t.Context())
	if len(tokens[0].Uses) != 1 {
		t.Errorf("%d uses of the token", len(tokens[0].Uses))
	}
}

// A site that the hub no longer knows comes back with a token that was made for it since, whichever of its servers leads.
func TestSiteEnrolsAgain(t *testing.T) {
	for name, forget := range map[string]func(*hub) error{
		"revoked": func(h *hub) error { _, err := h.Revoke(t.Context(), "store-1", "stolen", false); return err },
		"enrolled after the backup of the hub": func(h *hub) error {
			return h.store.ChangeSite(t.Context(), "store-1", func(s *enrol.Site) error { *s = enrol.Site{Name: s.Name}; return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t)
			s := threeServers(t, h)
			first := h.token(t, enrol.TokenSpec{Site: "store-1"})
			was := s.run(first, anyIdentity)
			s.leader.Store(1)
			if again := s.run(h.token(t, enrol.TokenSpec{Site: "store-1"}), anyIdentity); !bytes.Equal(again.Key, was.Key) {
				t.Error("another token alone makes it another site")
			}
			if err := forget(h); err != nil {
				t.Fatal(err)
			}
			token, other := h.token(t, enrol.TokenSpec{Site: "store-1"}), func(id enrol.Identity) bool { return !bytes.Equal(id.Key, was.Key) }
			s.leader.Store(9)
			now := s.run(token, other)
			if site, err := h.authenticate(t, now); err != nil || site != "store-1" {
				t.Errorf("channel: %q, %v", site, err)
			}
			if now.Seal == was.Seal {
				t.Error("secrets are sealed to the lost keys")
			}
			tokens, _ := h.store.Tokens(t.Context())
			for _, tk := range tokens {
				if strings.Contains(token, tk.ID) && len(tk.Uses) != 1 {
					t.Errorf("%d uses of the token", len(tk.Uses))
				}
			}
		})
	}
}

// The token with which a site was thrown out does not bring it back, and what does is said.
func TestRevokedSiteSaysWhatToDo(t *testing.T) {
	h := startHub(t)
	id, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "store-1"}), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.Revoke(t.Context(), "store-1", "stolen", false); err != nil {
		t.Fatal(err)
	}
	if _, err := h.client().Renew(t.Context(), id); !strings.Contains(remedy.Of(err), "token create --site store-1") {
		t.Errorf("says %v, try %s", err, remedy.Of(err))
	}
}

// Whoever ends TLS between a site and its hub sees what both say, and could put his own key for secrets in the place of the site's.
func TestSecretsAreSealedToNobodyBetween(t *testing.T) {
	h := startHub(t)
	thief, err := newIdentity(t, h).Recipient()
	if err != nil {
		t.Fatal(err)
	}
	balancer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q map[string]any
		if json.NewDecoder(r.Body).Decode(&q) == nil {
			q["seal"] = thief
		}
		body, _ := json.Marshal(q)
		h.ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.Path, bytes.NewReader(body)))
	}))
	t.Cleanup(balancer.Close)
	sealedTo := func() string {
		t.Helper()
		known, err := h.store.Site(t.Context(), "store-1")
		if err != nil {
			t.Fatal(err)
		}
		return known.Seal
	}
	id := newIdentity(t, h)
	own, err := id.Recipient()
	if err != nil {
		t.Fatal(err)
	}
	between := enrol.Client{URL: balancer.URL, Roots: pemOf(balancer)}
	answer, err := between.Enrol(t.Context(), id, enrol.Request{Token: h.token(t, enrol.TokenSpec{Site: "store-1"})})
	if err != nil || sealedTo() != own {
		t.Fatalf("enrolled: sealed to the site: %v, %v", sealedTo() == own, err)
	}
	id.Site, id.Certificate = answer.Site, answer.Certificate
	if _, err := between.Renew(t.Context(), id); err == nil || sealedTo() != own {
		t.Errorf("renewed: sealed to the site: %v, %v", sealedTo() == own, err)
	}
	if _, err := h.client().Renew(t.Context(), id); err != nil || sealedTo() != own {
		t.Errorf("renewed without anybody between: %v", err)
	}
}

// Nobody has to ask for a new certificate, and the old one is still good when it comes.
func TestCertificateIsRenewedBeforeItExpires(t *testing.T) {
	h := startHub(t)
	s := threeServers(t, h)
	first, err := s.run(h.token(t, enrol.TokenSpec{Site: "store-1"}), anyIdentity).Leaf()
	if err != nil {
		t.Fatal(err)
	}
	h.skew.Store(int64(time.Until(first.NotAfter) - enrol.RenewBefore))
	k, err := enrol.NewKeeper(enrol.KeeperConfig{
		Client: h.client(), Node: "n0", File: filepath.Join(s.dirs[0], "hub", "identity.json"), Shared: &s.common,
		Secret: []byte("of the site"), Leading: func() bool { return true }, Now: h.now, Log: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = k.Run(ctx, func() {}) })
	for ; ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
		id, _ := k.Identity()
		if now, err := id.Leaf(); err == nil && now.NotAfter.Sub(first.NotAfter) > 24*time.Hour {
			return
		}
	}
	t.Errorf("not renewed: %v", k.Problem())
}

// Sites that were enrolled at the same moment renew within three days, and none with less than RenewBefore left.
func TestRenewalsAreSpreadAndNeverLate(t *testing.T) {
	h := startHub(t)
	id, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "store-1"}), "")
	if err != nil {
		t.Fatal(err)
	}
	days := map[time.Duration]bool{}
	for range 60 {
		answer, err := h.client().Renew(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		id.Certificate = answer.Certificate
		leaf, err := id.Leaf()
		if err != nil {
			t.Fatal(err)
		}
		early := leaf.NotAfter.Sub(id.RenewAt()) - enrol.RenewBefore
		if early < 0 || early > enrol.RenewBefore/10 {
			t.Fatalf("it is renewed %s before it has to be", early)
		}
		days[early/(24*time.Hour)] = true
	}
	if len(days) != 3 {
		t.Errorf("all renew on %d of three days", len(days))
	}
}
