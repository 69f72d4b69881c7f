package certs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

// caSecret holds the site CA. An owner may put a CA of their own there.
func caSecret() types.NamespacedName {
	return types.NamespacedName{Namespace: metav1.NamespaceSystem, Name: "atoll-ingress-ca"}
}

// Sync makes Namespace hold what a View was asked for, renews what is due and deletes the rest. addresses go into the
// certificate for clients that send no server name. Only the leader calls Sync, from one goroutine.
//
// problems need a person, and err is worth a retry.
func (s *Store) Sync(ctx context.Context, v *View, addresses []netip.Addr) (problems []error, err error) {
	watched := maps.Clone(v.secrets)
	if len(v.hosts) > 0 {
		watched[caSecret()] = true
	}
	if s.needsIntermediate(v.hosts) {
		watched[intermediateSecret()] = true
	}
	for ref := range v.users {
		watched[ref.Name] = true
	}
	maps.Copy(watched, v.clientCAs)
	s.follow(ctx, watched)

	stored, keep := s.snapshot(), map[string]bool{PublicCA: true}
	errs := []error{s.syncUsers(ctx, v, stored, keep), s.syncClientCAs(ctx, v, stored, keep)}
	for name := range v.secrets {
		secret, err := s.original(name)
		keep[copyName(name)] = !v.missing[name]
		switch copied := stored[copyName(name)]; {
		case err == nil:
			data := map[string][]byte{corev1.TLSCertKey: secret.Data[corev1.TLSCertKey], corev1.TLSPrivateKeyKey: secret.Data[corev1.TLSPrivateKeyKey]}
			errs = append(errs, s.put(ctx, copied, copyName(name), "Secret "+name.String(), data))
		case errors.Is(err, source.ErrInvalidSecret) && copied != nil:
			problems = append(problems, remedy.Wrap(fmt.Errorf("the Secret %s %w; its previous certificate stays in use", name, err), "correct the Secret"))
		}
	}
	if len(v.hosts) > 0 {
		for host := range v.hosts {
			keep[issuedName(host)] = true
		}
		ca, problem, err := s.authority(ctx)
		if errs = append(errs, err); problem != nil {
			problems = append(problems, problem)
		}
		if ca != nil {
			foreign, err := s.issue(ctx, ca, stored, v.hosts, addresses)
			problems, errs = append(problems, foreign...), append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil || v.partial {
		return problems, err
	}
	return problems, s.prune(ctx, stored, keep)
}

// authority returns the site CA, or nil while it is not known. It creates a missing CA and never replaces an unusable one.
func (s *Store) authority(ctx context.Context) (ca *siteca.Authority, problem, err error) {
	name := caSecret()
	secret, err := s.original(name)
	switch {
	case errors.Is(err, source.ErrPending):
		return nil, nil, nil
	case errors.Is(err, source.ErrNoSecret):
		return nil, nil, s.createAuthority(ctx)
	}
	if ca, err = siteca.Parse(secret.Data, s.cfg.Now()); err != nil {
		return nil, remedy.Wrap(fmt.Errorf("the site CA in the Secret %s cannot issue certificates: %w", name, err),
			"correct the Secret, or delete it to get a new CA, which clients then have to trust"), nil
	}
	return ca, nil, nil
}

func (s *Store) createAuthority(ctx context.Context) error {
	data, err := siteca.NewRoot(s.cfg.Now())
	if err != nil {
		return err
	}
	name := caSecret()
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name.Name}, Type: corev1.SecretTypeTLS, Data: data}
	_, err = s.cfg.Writer.CoreV1().Secrets(name.Namespace).Create(ctx, secret, metav1.CreateOptions{FieldManager: source.FieldManager})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create the site CA: %w", err)
	}
	return nil
}

// put writes a Secret unless old has its data. A write based on a stale cache is refused, and the cache's next event
// causes another Sync.
func (s *Store) put(ctx context.Context, old *corev1.Secret, name, origin string, data map[string][]byte) (err error) {
	secrets := s.cfg.Writer.CoreV1().Secrets(Namespace)
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{originAnnotation: origin}}, Data: data}
	switch {
	case old == nil:
		_, err = secrets.Create(ctx, secret, metav1.CreateOptions{FieldManager: source.FieldManager})
	case !maps.EqualFunc(old.Data, data, bytes.Equal):
		secret.ResourceVersion = old.ResourceVersion
		_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{FieldManager: source.FieldManager})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("store the Secret for %s: %w", origin, err)
	}
	return nil
}

func (s *Store) prune(ctx context.Context, stored map[string]*corev1.Secret, keep map[string]bool) error {
	var errs []error
	for name, secret := range stored {
		origin := secret.Annotations[originAnnotation]
		if keep[name] || origin == "" {
			continue
		}
		err := s.cfg.Writer.CoreV1().Secrets(Namespace).Delete(ctx, name, *metav1.NewRVDeletionPrecondition(secret.ResourceVersion))
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			errs = append(errs, fmt.Errorf("delete the Secret for %s: %w", origin, err))
		}
	}
	return errors.Join(errs...)
}
