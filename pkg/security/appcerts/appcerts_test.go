package appcerts_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/security/appcerts"
)

const day = 24 * time.Hour

// rig is the site oslo and its hub. Change the fields only inside step.
type rig struct {
	t          *testing.T
	api        *fake.Clientset
	controller *appcerts.Controller

	mu       sync.Mutex
	settings settings.AppCertificates
	session  appcerts.Session
	offline  bool
	ahead    time.Duration
	root     *certtest.Pair
	revoked  []byte // a public key
	requests int
}

func read[T any](r *rig, field *T) T {
	r.mu.Lock()
	defer r.mu.Unlock()
	return *field
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, api: fake.NewSimpleClientset(), root: certtest.NewCA(), session: appcerts.Session{Site: "oslo", Identity: "1"}}
		r.api.PrependReactor("create", "secrets", func(a clienttesting.Action) (bool, runtime.Object, error) {
			a.(clienttesting.CreateAction).GetObject().(*corev1.Secret).ResourceVersion = "1"
			return false, nil, nil
		})
		factory := informers.NewSharedInformerFactory(r.api, 0)
		r.controller = appcerts.New(appcerts.Config{
			Client: r.api, Services: factory.Core().V1().Services().Informer(), Log: slog.New(slog.DiscardHandler),
			Settings: func() settings.AppCertificates { return read(r, &r.settings) }, Leads: func() bool { return true },
			Now: func() time.Time { return time.Now().Add(read(r, &r.ahead)) },
		})
		r.controller.UseHub(appcerts.Hub{Transport: r, Session: func() (appcerts.Session, bool) {
			return read(r, &r.session), !read(r, &r.offline)
		}})
		ctx, cancel := context.WithCancel(t.Context())
		defer factory.Shutdown()
		defer cancel()
		factory.Start(ctx.Done())
		go func() { _ = r.controller.Run(ctx, func() {}) }()
		r.step(func() {})
		test(r)
	})
}

// RoundTrip is the hub. It signs anew each time.
func (r *rig) RoundTrip(request *http.Request) (*http.Response, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	var q appcert.Request
	root := checktest.Must(tls.X509KeyPair(r.root.CertPEM, r.root.KeyPEM))
	w, rootID := httptest.NewRecorder(), appcert.KeyID(root.Leaf.RawSubjectPublicKeyInfo)
	switch err := json.NewDecoder(request.Body).Decode(&q); {
	case err != nil:
		return nil, err
	case bytes.Equal(q.PublicKey, r.revoked):
		http.Error(w, `{}`, http.StatusGone)
	case len(q.Roots) > 0 && !slices.ContainsFunc(q.Roots, func(id []byte) bool { return bytes.Equal(id, rootID) }):
		http.Error(w, `{"detail": "another root", "remedy": "list it"}`, http.StatusBadRequest)
	default:
		der := checktest.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
			Subject: appcert.CASubject("oslo"), PermittedDNSDomains: []string{appcert.Zone("oslo")},
			NotAfter: time.Now().Add(r.ahead + 730*day), IsCA: true, BasicConstraintsValid: true,
		}, root.Leaf, checktest.Must(x509.ParsePKIXPublicKey(q.PublicKey)), root.PrivateKey))
		w.Body.Write(checktest.Must(json.Marshal(appcert.Response{Certificate: der, Root: root.Leaf.Raw})))
	}
	return w.Result(), nil
}

// step makes a change, and lets half a minute of fake time pass.
func (r *rig) step(change func()) {
	r.mu.Lock()
	change()
	r.mu.Unlock()
	r.controller.Wake()
	time.Sleep(35 * time.Second)
	synctest.Wait()
}

// annotate creates or changes a Service in the namespace shop. Without a name, the annotation is removed.
func (r *rig) annotate(service, secret string) {
	services := r.api.CoreV1().Services("shop")
	_, _ = services.Create(r.t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: service}}, metav1.CreateOptions{})
	s := checktest.Must(services.Get(r.t.Context(), service, metav1.GetOptions{}))
	s.Annotations = nil
	if secret != "" {
		s.Annotations = map[string]string{appcert.Annotation: secret}
	}
	checktest.Must(services.Update(r.t.Context(), s, metav1.UpdateOptions{}))
}

func (r *rig) optIn() {
	r.step(func() { r.settings.Issuer = settings.IssuerHub; r.annotate("till", "tls") })
}

func (r *rig) data(name string) map[string][]byte {
	secret, err := r.api.CoreV1().Secrets("shop").Get(r.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return secret.Data
}

func (r *rig) chain() (leaf, ca *x509.Certificate) {
	r.t.Helper()
	chain := expiry.Parse(r.data("tls")["tls.crt"])
	if len(chain) != 2 {
		r.t.Fatalf("the chain has %d certificates: %v", len(chain), r.controller.Problems())
	}
	return chain[0], chain[1]
}

func (r *rig) wantProblems(want ...string) {
	r.t.Helper()
	if got := r.controller.Problems(); !slices.EqualFunc(got, want, func(e error, text string) bool { return strings.Contains(e.Error(), text) }) {
		r.t.Errorf("the problems are %q, want %q", got, want)
	}
}

func TestCostsNothingWhenUnusedAndWritesNothingWhenSteady(t *testing.T) {
	withRig(t, func(r *rig) {
		r.step(func() { r.annotate("plain", ""); r.api.ClearActions() })
		if len(r.api.Actions()) > 0 || read(r, &r.requests) > 0 {
			r.t.Errorf("unused: %v", r.api.Actions())
		}
		r.optIn()
		r.step(r.api.ClearActions)
		writes := slices.ContainsFunc(r.api.Actions(), func(a clienttesting.Action) bool { return a.GetVerb() != "get" && a.GetVerb() != "list" })
		if writes || read(r, &r.requests) != 1 {
			r.t.Errorf("steady: %d requests, %v", read(r, &r.requests), r.api.Actions())
		}
	})
}

func TestRenewal(t *testing.T) {
	withRig(t, func(r *rig) {
		r.step(func() { r.offline = true; r.annotate("till", "tls") })
		r.wantProblems("issuer to hub")
		r.optIn()
		r.wantProblems("no intermediate CA yet; connect")
		r.step(func() { r.offline = false })
		first, firstCA := r.chain()
		if got := fmt.Sprint(first.Subject, first.DNSNames, len(first.ExtKeyUsage)); got != "CN=till.shop,O=oslo [till.shop.oslo.atoll.internal] 2" {
			r.t.Error(got)
		}
		r.step(func() { r.offline, r.ahead = true, 100*day })
		if leaf, ca := r.chain(); leaf.NotAfter.Sub(first.NotAfter) < 99*day || !ca.Equal(firstCA) {
			r.t.Error("not renewed offline")
		}
		r.wantProblems()
		r.step(func() { r.ahead = 800 * day })
		r.wantProblems("expired")
		r.step(func() { r.offline = false })
		if _, ca := r.chain(); ca.Equal(firstCA) || !bytes.Equal(ca.RawSubjectPublicKeyInfo, firstCA.RawSubjectPublicKeyInfo) {
			r.t.Error("the intermediate is not renewed with its key")
		}
		r.wantProblems()
	})
}

func TestANewKeyAfterARekeyOrARevocation(t *testing.T) {
	withRig(t, func(r *rig) {
		r.optIn()
		for name, event := range map[string]func(key []byte){
			"rekey":        func([]byte) { r.session.Identity = "2" },
			"old snapshot": func(key []byte) { r.revoked, r.session.Since = key, time.Now() },
		} {
			_, old := r.chain()
			r.step(func() { event(old.RawSubjectPublicKeyInfo) })
			if _, ca := r.chain(); bytes.Equal(ca.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo) {
				r.t.Errorf("%s: the key stays", name)
			}
		}
	})
}

func TestTheRootChangesOnlyToAListedOne(t *testing.T) {
	withRig(t, func(r *rig) {
		r.optIn()
		old, next := r.root, certtest.NewCA()
		r.step(func() { r.root, r.session.Since = next, time.Now() })
		r.wantProblems("another root; list it")
		_, ca := r.chain()
		checktest.NoError(r.t, ca.CheckSignatureFrom(expiry.Parse(old.CertPEM)[0]))
		r.step(func() { r.settings.Roots = []string{string(old.CertPEM), string(next.CertPEM)} })
		r.wantProblems()
		_, ca = r.chain()
		checktest.NoError(r.t, ca.CheckSignatureFrom(expiry.Parse(next.CertPEM)[0]))
		if !bytes.Equal(r.data("tls")["ca.crt"], slices.Concat(next.CertPEM, old.CertPEM)) {
			r.t.Error("ca.crt does not have each root once")
		}
	})
}

func TestOwnership(t *testing.T) {
	withRig(t, func(r *rig) {
		r.optIn()
		for name, labels := range map[string]map[string]string{"mine": nil, "applied": {appcert.Label: "b", "fleet.atoll.dev/app": "pos"}} {
			secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Data: map[string][]byte{"pin": {1}}}
			checktest.Must(r.api.CoreV1().Secrets("shop").Create(r.t.Context(), secret, metav1.CreateOptions{}))
		}
		r.step(func() {
			r.annotate("a", "mine")
			r.annotate("b", "applied")
			r.annotate("c", "tls")
			r.annotate("d", appcert.CASecret)
		})
		r.wantProblems("mine exists, and is not atoll's", "applied exists", "belongs to the Service till", "reserved")
		r.step(func() { r.annotate("a", ""); r.annotate("b", ""); r.annotate("d", ""); r.annotate("till", "renamed") })
		r.wantProblems()
		if leaf, _ := r.chain(); leaf.Subject.CommonName != "c.shop" || len(r.data("mine")) != 1 || len(r.data("applied")) != 1 {
			r.t.Error("a Secret has the wrong owner")
		}
		r.step(func() { r.annotate("c", ""); r.annotate("till", "Typo") })
		r.wantProblems("not a valid name")
		if r.data("tls") != nil || r.data("renamed") == nil {
			r.t.Error("an unwanted Secret stays, or a typo has deleted one")
		}
	})
}
