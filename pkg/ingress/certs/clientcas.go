package certs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/pkg/ingress/clientca"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// clientCAsKey holds the bundle in the copy of a Secret.
const clientCAsKey = "bundle.pem"

func clientCAsName(secret types.NamespacedName) string { return hashed("clients", secret.String()) }

// ClientCAs implements that method of source.Resolver. As with Users, the last valid copy of a spoilt Secret does not
// stay in use, because the edit may have been meant to revoke a certificate.
func (v *View) ClientCAs(name types.NamespacedName) (string, error) {
	v.clientCAs[name] = true
	_, err := v.store.originalClientCAs(name)
	if err != nil && !errors.Is(err, source.ErrPending) {
		return "", err
	}
	if copied := v.stored[clientCAsName(name)]; copied != nil && len(copied.Data[clientCAsKey]) > 0 {
		return string(copied.Data[clientCAsKey]), nil
	}
	return "", fmt.Errorf("the Secret %s %w", name, source.ErrPending)
}

func (s *Store) originalClientCAs(name types.NamespacedName) ([]byte, error) {
	secret, err := s.original(name)
	if secret == nil {
		return nil, fmt.Errorf("the Secret %s %w", name, err)
	}
	for _, key := range slices.Sorted(maps.Keys(secret.Data)) {
		if len(secret.Data["ca.crl"]) == 0 && clientca.IsCRL(secret.Data[key]) { // revoked clients would be admitted
			return nil, fmt.Errorf("the Secret %s has a CRL in the key %s instead of ca.crl", name, key)
		}
	}
	bundle, err := clientca.Bundle(secret.Data[caKey], secret.Data["ca.crl"])
	if err != nil {
		return nil, fmt.Errorf("the Secret %s: %w", name, err)
	}
	return bundle, nil
}

// expiringClientCAs covers a copy's CAs and CRLs. The end of a CA locks clients out, which no trade check notices.
func expiringClientCAs(copied *corev1.Secret, now time.Time) []expiry.Certificate {
	pool, err := clientca.Parse(copied.Data[clientCAsKey])
	if err != nil { // another kind of copy, or a Secret that its Ingress reports
		return nil
	}
	origin := copied.Annotations[originAnnotation]
	due := expiry.Source{Name: origin, Remedy: "add the CA's successor to ca.crt"}.Bundle(pool.CAs, now)
	if crl := pool.DueCRL(now); crl != nil && crl.NextUpdate.Sub(now) < expiry.Margin {
		due = append(due, expiry.Certificate{
			Source: origin, Name: "ca.crl", NotAfter: crl.NextUpdate.UTC(),
			Remedy: "put a new CRL into the Secret; until then, the ingress misses newer revocations",
		})
	}
	return due
}

// syncClientCAs empties the copy of an unusable Secret at once, whereas pruning would wait for all certificates.
func (s *Store) syncClientCAs(ctx context.Context, v *View, stored map[string]*corev1.Secret, keep map[string]bool) error {
	var errs []error
	for secret := range v.clientCAs {
		name := clientCAsName(secret)
		keep[name] = true
		bundle, err := s.originalClientCAs(secret)
		if !errors.Is(err, source.ErrPending) {
			origin := "the client CAs of Secret " + secret.String()
			errs = append(errs, s.put(ctx, stored[name], name, origin, map[string][]byte{clientCAsKey: bundle}))
		}
	}
	return errors.Join(errs...)
}
