// Package certs gets TLS certificates and the users of basic authentication to every node's ingress proxy.
//
// Nodes read Secrets in the namespace atoll-ingress and nowhere else. The leader fills that namespace: it watches each
// Secret that an Ingress or Gateway names and copies the key pair, and it issues certificates from the site CA for hosts
// without a Secret. The CA's key stays in kube-system. So an agent learns only the keys that it must serve with, no node
// caches unrelated Secrets, and a node without quorum finds all certificates already stored.
package certs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

const (
	// Namespace holds what the leader prepares for all nodes.
	Namespace = "atoll-ingress"

	// PublicCA is the Secret in Namespace that holds the site CA's certificate, without its key.
	PublicCA = "site-ca"
	caKey    = "ca.crt"

	// originAnnotation says what a Secret in Namespace is for, and marks it as one that the leader may delete.
	originAnnotation = "atoll.dev/origin"
)

// Config is what a Store needs.
type Config struct {
	Reader kubernetes.Interface // may list and watch the Secrets in Namespace
	Writer kubernetes.Interface // may read any Secret and write those in Namespace; nil on a node that never leads
	// Changed is called when a new View could differ from the last one.
	Changed func()
	Now     func() time.Time // nil means time.Now
	// UsesHubCA reports whether hosts in the site's zone get their certificates from its intermediate. It may be nil.
	UsesHubCA func() bool
}

// Store is one node's access to the certificates.
type Store struct {
	cfg Config

	mu      sync.Mutex
	stored  cache.Store
	watches map[types.NamespacedName]*watch // only on the leader
}

// New makes a Store. It starts nothing.
func New(cfg Config) *Store {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Store{cfg: cfg, watches: map[types.NamespacedName]*watch{}}
}

// Run watches Namespace until ctx ends, and calls synced once View may be used.
func (s *Store) Run(ctx context.Context, synced func()) error {
	informer := coreinformers.NewSecretInformer(s.cfg.Reader, Namespace, 0, nil)
	if _, err := informer.AddEventHandler(source.OnChange(s.cfg.Changed)); err != nil {
		return fmt.Errorf("watch certificates: %w", err)
	}
	s.mu.Lock()
	s.stored = informer.GetStore()
	s.mu.Unlock()
	var running sync.WaitGroup
	running.Go(func() { informer.RunWithContext(ctx) })
	if cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		synced()
	}
	running.Wait()
	return nil
}

// View looks up certificates for one translation and records what was asked for. Sync then provides exactly that.
type View struct {
	store   *Store
	stored  map[string]*corev1.Secret
	secrets map[types.NamespacedName]bool
	missing map[types.NamespacedName]bool // the Secrets that are known not to exist
	hosts   map[route.Host]bool
	users   map[source.UserSecret]bool
	// partial is set if a Secret was not read yet, so that hosts may lack those that will fall back to the site CA.
	partial bool

	clientCAs map[types.NamespacedName]bool
}

// View returns the certificates as they are now.
func (s *Store) View() *View {
	return &View{
		store: s, stored: s.snapshot(), users: map[source.UserSecret]bool{}, clientCAs: map[types.NamespacedName]bool{},
		secrets: map[types.NamespacedName]bool{}, missing: map[types.NamespacedName]bool{}, hosts: map[route.Host]bool{},
	}
}

func (s *Store) snapshot() map[string]*corev1.Secret {
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := map[string]*corev1.Secret{}
	for _, secret := range source.List[*corev1.Secret](s.stored) {
		byName[secret.Name] = secret
	}
	return byName
}

// Certificate implements that method of source.Resolver. If a Secret becomes invalid, its last valid pair stays in use.
func (v *View) Certificate(name types.NamespacedName) (route.Certificate, error) {
	if name == caSecret() || name == intermediateSecret() {
		return route.Certificate{}, fmt.Errorf("the Secret %s holds the site CA's key, which nodes must not get, and so %w", name, source.ErrInvalidSecret)
	}
	v.secrets[name] = true
	_, err := v.store.original(name)
	v.partial = v.partial || errors.Is(err, source.ErrPending)
	v.missing[name] = errors.Is(err, source.ErrNoSecret)
	if copied := v.stored[copyName(name)]; copied != nil && !v.missing[name] {
		return certificate(name.String(), copied), nil
	}
	if err == nil {
		err = source.ErrPending
	}
	return route.Certificate{}, fmt.Errorf("the Secret %s %w", name, err)
}

// SiteCertificate implements that method of source.Resolver.
func (v *View) SiteCertificate(host route.Host) (route.Certificate, bool) {
	v.hosts[host] = true
	secret := v.stored[issuedName(host)]
	if secret == nil {
		return route.Certificate{}, false
	}
	return certificate(Namespace+"/"+secret.Name, secret), true
}

// SiteCA implements that method of source.Resolver.
func (v *View) SiteCA() string {
	if secret := v.stored[PublicCA]; secret != nil {
		return string(secret.Data[caKey])
	}
	return ""
}

func certificate(name string, secret *corev1.Secret) route.Certificate {
	certPEM, keyPEM := siteca.KeyPair(secret.Data)
	return route.Certificate{Name: name, CertPEM: string(certPEM), KeyPEM: string(keyPEM)}
}

// Names are hashed because hosts and Secret names may be as long as the limit for a name, and hosts may contain "*".
func copyName(secret types.NamespacedName) string { return hashed("copy", secret.String()) }
func issuedName(host route.Host) string           { return hashed("issued", string(host)) }

func hashed(prefix, text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%s-%x", prefix, sum[:16])
}
