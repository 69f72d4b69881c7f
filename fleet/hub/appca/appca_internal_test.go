package appca

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

type rig struct {
	*Service
	t   *testing.T
	now time.Time
}

// newRig has the site oslo, and a signing key for each seed.
func newRig(t *testing.T, seeds ...byte) *rig {
	store := checktest.Must(sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")}))
	t.Cleanup(func() { checktest.NoError(t, store.Close()) })
	r := &rig{t: t, now: time.Now()}
	cfg := Config{Sites: store, Audit: func(string, string, ...any) {}, Now: func() time.Time { return r.now }}
	for _, seed := range seeds {
		cfg.SigningKeys = append(cfg.SigningKeys, ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, 32)))
	}
	r.Service = checktest.Must(New(cfg))
	r.enrol("first", time.Time{})
	return r
}

func (r *rig) enrol(identity string, revoked time.Time) {
	checktest.NoError(r.t, r.cfg.Sites.ChangeObject(r.t.Context(), sites.KindSite, "oslo", func([]byte) ([]byte, error) {
		return json.Marshal(enrol.Site{Name: "oslo", Key: identity, Revoked: revoked})
	}))
}

func newRequest(t *testing.T, site string) (q appcert.Request, key *ecdsa.PrivateKey) {
	key = checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	checktest.NoError(t, q.Sign(site, key))
	return q, key
}

func (r *rig) post(site string, q appcert.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r.ServeSite(w, httptest.NewRequest(http.MethodPost, appcert.Path, bytes.NewReader(checktest.Must(json.Marshal(q)))), site)
	return w
}

func (r *rig) get(q appcert.Request) *x509.Certificate {
	r.t.Helper()
	var answer appcert.Response
	if w := r.post("oslo", q); w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), &answer) != nil {
		r.t.Fatal(w.Code, w.Body)
	}
	return checktest.Must(x509.ParseCertificate(answer.Certificate))
}

func (r *rig) published() lists {
	r.now = r.now.Add(cacheFor)
	return checktest.Must(r.cachedLists(r.t.Context()))
}

func (r *rig) revoked(cert *x509.Certificate) bool {
	block, _ := pem.Decode(r.published().roots)
	crl := checktest.Must(x509.ParseRevocationList(block.Bytes))
	checktest.NoError(r.t, crl.CheckSignatureFrom(r.roots[0].cert))
	return slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Cmp(cert.SerialNumber) == 0
	})
}

// Tills hold this certificate, so neither a new atoll nor a new Go may change it.
func TestRootIsPinned(t *testing.T) {
	const want = "6d9ead9aece7b8c3f9238d30a20bb64b0bdf1bf4365ff8e0713deba24e79f12d"
	if got := fmt.Sprintf("%x", sha256.Sum256(newRig(t, 1).roots[0].cert.Raw)); got != want {
		t.Errorf("the root's SHA-256 is %s", got)
	}
}

func TestGoEnforcesTheConstraints(t *testing.T) {
	r := newRig(t, 1)
	q, key := newRequest(t, "oslo")
	ca, options := r.get(q), x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(r.roots[0].cert)
	options.Intermediates.AddCert(ca)
	for name, leaf := range map[string]*x509.Certificate{
		"own":             {DNSNames: []string{"till.shop.oslo.atoll.internal"}},
		"another site":    {DNSNames: []string{"till.shop.bergen.atoll.internal"}},
		"a longer name":   {DNSNames: []string{"till.shop.east-oslo.atoll.internal"}},
		"all sites":       {DNSNames: []string{"*.atoll.internal"}},
		"an IPv4 address": {IPAddresses: []net.IP{{192, 0, 2, 1}}},
		"an IPv6 address": {IPAddresses: []net.IP{net.IPv6loopback}},
		"a mailbox":       {EmailAddresses: []string{"ann@example.com"}},
	} {
		leaf.NotAfter = r.now.Add(day)
		der := checktest.Must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), key))
		if _, err := checktest.Must(x509.ParseCertificate(der)).Verify(options); (err == nil) != (name == "own") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRenewalKeepsTheEarlierCertificateValid(t *testing.T) {
	r := newRig(t, 1)
	q, _ := newRequest(t, "oslo")
	first := r.get(q)
	r.now = r.now.Add(179 * day)
	if !r.get(q).Equal(first) {
		t.Error("renewed early")
	}
	r.now = r.now.Add(2 * day)
	if !r.get(q).NotAfter.After(first.NotAfter) || r.revoked(first) {
		t.Error("not renewed, or the first is revoked")
	}
}

func TestRevocation(t *testing.T) {
	for name, event := range map[string]func(*rig){
		"revoked":             func(r *rig) { r.enrol("first", r.now) },
		"rekeyed or restored": func(r *rig) { r.enrol("second", time.Time{}) },
		"moved or deleted":    func(r *rig) { checktest.NoError(t, r.cfg.Sites.DeleteObject(t.Context(), sites.KindSite, "oslo")) },
		"another CA key":      func(r *rig) { q, _ := newRequest(t, "oslo"); r.get(q) },
	} {
		r := newRig(t, 1)
		q, _ := newRequest(t, "oslo")
		cert := r.get(q)
		hasCRL := func() bool { return bytes.Contains(r.published().sites, appendCRL(nil, q.CRL)) }
		if r.revoked(cert) || !hasCRL() {
			t.Errorf("%s: not valid at first", name)
		}
		event(r)
		if r.post("oslo", q).Code == http.StatusOK || !r.revoked(cert) || hasCRL() {
			t.Errorf("%s: the key is still valid", name)
		}
		r.now = r.now.Add(intermediateLife)
		if r.revoked(cert) {
			t.Errorf("%s: the CRL keeps an expired certificate", name)
		}
	}
}

func TestAHubFromAnOlderBackupCanRevoke(t *testing.T) {
	q, _ := newRequest(t, "oslo")
	cert, restored := newRig(t, 1).get(q), newRig(t, 1)
	q.Certificate, q.Roots = cert.Raw, [][]byte{cert.AuthorityKeyId}
	restored.get(q)
	restored.enrol("first", restored.now)
	if !restored.revoked(cert) {
		t.Error("the certificate from after the backup is not revoked")
	}
}

func TestASiteChangesRootOnlyWhenItAcceptsTheNewOne(t *testing.T) {
	q, _ := newRequest(t, "oslo")
	old, switched := newRig(t, 1).get(q).AuthorityKeyId, newRig(t, 2, 2, 1)
	q.Roots = [][]byte{old}
	if !bytes.Equal(switched.get(q).AuthorityKeyId, old) || len(switched.roots) != 2 {
		t.Error("a rekey of the hub has changed the site's root")
	}
	if w := newRig(t, 2).post("oslo", q); !strings.Contains(w.Body.String(), "spec.certificates.roots") {
		t.Errorf("another hub answers %s", w.Body)
	}
	q.Roots = append(q.Roots, switched.roots[0].cert.SubjectKeyId)
	if bytes.Equal(switched.get(q).AuthorityKeyId, old) {
		t.Error("the site stays with the old root")
	}
}

func TestRefusals(t *testing.T) {
	r := newRig(t, 1)
	refuses := func(site string, q appcert.Request, want string) {
		if w := r.post(site, q); w.Code/100 != 4 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("want %q: %d %s", want, w.Code, w.Body)
		}
	}
	own, _ := newRequest(t, "oslo")
	other, _ := newRequest(t, "bergen")
	refuses("oslo", appcert.Request{}, "not a P-256 key")
	refuses("east.oslo", own, "a site named oslo could pass for it")
	refuses("oslo", other, "another issuer")
	refuses("oslo", appcert.Request{PublicKey: other.PublicKey, CRL: own.CRL}, "another issuer")
	for range maxIssued {
		q, _ := newRequest(t, "oslo")
		r.get(q)
	}
	refuses("oslo", own, "has had 50 intermediates")
	own.CRL[len(own.CRL)-1] ^= 1
	refuses("oslo", own, "verification failure")
}
