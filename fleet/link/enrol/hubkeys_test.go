package enrol_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/checktest"
)

// switchKeys gives the hub another site CA and signing key, as `atoll hub rekey switch` does.
func (h *hub) switchKeys(t *testing.T) {
	authority, _, err := enrol.NewAuthority()
	must(t, err)
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	h.skew.Add(int64(time.Minute))
	h.Reconfigure(func(cfg *enrol.Config) {
		cfg.KeyChange = enrol.KeyChange{Mark: "switched", OtherAuthority: cfg.Authority, OtherKey: cfg.SigningKey(), Switched: true}
		cfg.Authority, cfg.SigningKey = authority, func() ed25519.PrivateKey { return key }
		cfg.Keys = func() []wire.PublicKey { return []wire.PublicKey{wire.NamePublicKey(public)} }
	})
}

func (h *hub) authenticateAgent(ctx context.Context, id enrol.Identity) error {
	_, err := h.AuthenticateAgent(new(http.Request).WithContext(ctx), checktest.Must(id.Leaf()), wire.Hello{})
	return err
}

// The site is revoked for its own rekey, so it cannot renew to learn the hub's new signing key.
func TestASiteRekeysWithTheHubsOldKeys(t *testing.T) {
	c := newCluster(t)
	thief := c.steal()
	must(t, c.order("", "n3"))
	c.hub.switchKeys(t)
	c.finish(thief, 1)
	if err := c.hub.authenticateAgent(t.Context(), c.identity()); !errors.Is(err, enrol.ErrExpired) {
		t.Errorf("the new identity has the hub's old keys, and is not asked to renew: %v", err)
	}
}

func TestASnapshotDoesNotBringTheHubsOldKeysBack(t *testing.T) {
	h := startHub(t)
	s, token := threeServers(t, h), h.token(t, enrol.TokenSpec{Site: "store-1"})
	s.run(token, anyIdentity)
	snapshot := s.common.value
	h.switchKeys(t)
	renewed := func(id enrol.Identity) bool { return h.authenticateAgent(t.Context(), id) == nil }
	s.run(token, renewed)
	h.Reconfigure(func(cfg *enrol.Config) { cfg.KeyChange.OtherAuthority = nil })
	s.common.value = snapshot
	s.run(token, func(id enrol.Identity) bool {
		shared, _, err := s.common.Get(t.Context())
		return err == nil && !bytes.Equal(shared, snapshot) && renewed(id)
	})
}

func TestRetiredCAsLeaveTheCAFile(t *testing.T) {
	var cas [3][]byte
	var retired *x509.Certificate
	for i := range cas {
		authority, _, err := enrol.NewAuthority()
		must(t, err)
		retired = authority.Certificate()
		cas[i] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: retired.Raw})
	}
	own, balancer, old := append(cas[0], enrol.EncodeRetired(retired)...), cas[1], cas[2]
	for name, row := range map[string]struct{ file, want []byte }{
		"no file, so the machine's CAs": {},
		"a load balancer's CA stays":    {bytes.Join([][]byte{old, balancer}, nil), balancer},
		"never the machine's CAs":       {old, own},
	} {
		if got := (enrol.Client{Roots: row.file}).For(enrol.Identity{Roots: own}).Roots; !bytes.Equal(got, row.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func FuzzRetiredCAs(f *testing.F) {
	authority, text, err := enrol.NewAuthority()
	must(f, err)
	f.Add(text, enrol.EncodeRetired(authority.Certificate()))
	f.Fuzz(func(t *testing.T, file, own []byte) {
		if got := (enrol.Client{Roots: file}).For(enrol.Identity{Roots: own}).Roots; (len(got) == 0) != (len(file) == 0) {
			t.Error("a hub has turned the trust in the machine's CAs on or off")
		}
	})
}
