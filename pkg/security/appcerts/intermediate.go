package appcerts

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

const (
	// identityAnnotation ties the CA's key to the site's identity at the hub. Whoever stole the one has the other, so
	// the site replaces them together.
	identityAnnotation = "atoll.dev/site-identity"
	// confirmEvery is how often the hub is asked. The hub decides when to renew, since its clock is the better one.
	confirmEvery = 24 * time.Hour
	maxRetry     = 10 * time.Minute
)

// issuer is what one reconcile issues with. problem may be set beside a CA that still works.
type issuer struct {
	ca      *siteca.Authority
	trusted []byte // PEM
	problem error
}

// requester gets the site's intermediate from the hub. Only the controller's goroutine uses it.
type requester struct {
	cfg Config
	hub Hub

	asked    question
	due      time.Time
	failures int
	failure  error
	// pending is a key that is not stored yet. Retries reuse it, because each further key lengthens the hub's CRL.
	pending *ecdsa.PrivateKey
}

// question holds everything on which the hub's answer depends.
type question struct {
	session           Session
	chain, key, roots string
}

// issuer returns the stored intermediate, after asking the hub if that is due. The error is one of the site's API.
func (r *requester) issuer(ctx context.Context, wanted settings.AppCertificates) (issuer, error) {
	secret, err := r.cfg.Client.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, appcert.CASecret, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		secret = newSecret(metav1.NamespaceSystem, appcert.CASecret)
	} else if err != nil {
		return issuer{}, fmt.Errorf("read the site's intermediate CA: %w", err)
	}
	roots := strings.Join(wanted.Roots, "\n")
	secret = r.confirm(ctx, secret, roots)
	ca, err := siteca.ParseIntermediate(secret.Data, r.cfg.Now())
	if err != nil {
		cause := fmt.Errorf("the site's intermediate CA is unusable: %w", err)
		if secret.Data == nil {
			cause = errors.New("the site has no intermediate CA yet")
		}
		return issuer{problem: cmp.Or(r.failure, remedy.Wrap(cause, "connect the site to its hub"))}, nil
	}
	is := issuer{ca: ca, trusted: ca.Root}
	for _, root := range expiry.Parse([]byte(roots)) {
		if text := siteca.EncodeCertificate(root.Raw); !bytes.Contains(is.trusted, text) {
			is.trusted = slices.Concat(is.trusted, text)
		}
	}
	if !errors.Is(r.failure, errNoAnswer) { // the intermediate outlasts an outage by far
		is.problem = r.failure
	}
	return is, nil
}

// confirm returns the Secret as it is stored afterwards.
func (r *requester) confirm(ctx context.Context, secret *corev1.Secret, roots string) *corev1.Secret {
	if r.hub.Session == nil {
		return secret
	}
	session, online := r.hub.Session()
	chain, key := siteca.KeyPair(secret.Data)
	q, now := question{session, string(chain), string(key), roots}, r.cfg.Now()
	if !online || (q == r.asked && now.Before(r.due)) {
		return secret
	}
	next := secret.DeepCopy()
	metav1.SetMetaDataAnnotation(&next.ObjectMeta, identityAnnotation, session.Identity)
	next.Data, r.failure = r.fetch(ctx, q, secret.Annotations[identityAnnotation] == session.Identity)
	if r.failure == nil && !maps.EqualFunc(next.Data, secret.Data, bytes.Equal) {
		r.failure = r.cfg.store(ctx, next)
	}
	if r.failure != nil {
		r.asked, r.due = q, now.Add(retry.Delay(reconcileEvery, maxRetry, r.failures))
		r.failures++
		return secret
	}
	chain, key = siteca.KeyPair(next.Data)
	r.asked = question{session, string(chain), string(key), roots}
	r.due, r.failures, r.pending = now.Add(confirmEvery), 0, nil
	return next
}

// fetch returns the data of the CA's Secret, with the stored key if that is still good.
func (r *requester) fetch(ctx context.Context, q question, sameIdentity bool) (map[string][]byte, error) {
	var request appcert.Request
	if chain := expiry.Parse([]byte(q.chain)); len(chain) > 1 {
		// Clients trust the present root. Only the owner knows whether they trust another.
		for _, root := range slices.Concat(chain[1:], expiry.Parse([]byte(q.roots))) {
			request.Roots = append(request.Roots, appcert.KeyID(root.RawSubjectPublicKeyInfo))
		}
		request.Certificate = chain[0].Raw
	}
	pair, _ := tls.X509KeyPair([]byte(q.chain), []byte(q.key)) // a missing or damaged key is replaced
	if key, ok := pair.PrivateKey.(*ecdsa.PrivateKey); ok && sameIdentity {
		data, status, err := r.hub.certify(ctx, q.session.Site, key, request)
		if status != http.StatusGone {
			return data, err
		}
	}
	if r.pending == nil {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("generate the key of the intermediate CA: %w", err)
		}
		r.pending = key
	}
	data, status, err := r.hub.certify(ctx, q.session.Site, r.pending, request)
	if status == http.StatusGone {
		r.pending = nil
	}
	return data, err
}
