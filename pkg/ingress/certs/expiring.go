package certs

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/expiry"
)

// Expiring returns the certificates in use that expire soon. It reads the copies in Namespace, because those are what
// the nodes serve, and it reads them from the API's cache, so any server can answer, also without quorum.
func Expiring(ctx context.Context, client kubernetes.Interface, now time.Time) (due []expiry.Certificate, err error) {
	stored, err := client.CoreV1().Secrets(Namespace).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, fmt.Errorf("list the ingress certificates: %w", err)
	}
	var issued []byte
	for _, secret := range stored.Items {
		due = append(due, expiringClientCAs(&secret, now)...)
		origin, text := secret.Annotations[originAnnotation], secret.Data[corev1.TLSCertKey]
		name, copied := strings.CutPrefix(origin, "Secret ")
		if !copied {
			issued = append(issued, text...)
			continue
		}
		source := expiry.Source{
			Name: origin, Remedy: "put a new certificate into the Secret; if a tool renews it, check the tool, and annotate the Secret with " +
				expiry.RenewedAnnotation + "=true",
		}
		chain := expiry.Parse(text)
		if source.Chain(chain, false, now) == nil {
			continue
		}
		namespace, name, _ := strings.Cut(name, "/")
		original, err := cachedSecret(ctx, client, types.NamespacedName{Namespace: namespace, Name: name})
		if err != nil {
			return nil, err
		}
		due = append(due, source.Chain(chain, expiry.Renewed(original.Annotations), now)...)
	}
	if len(issued) == 0 { // no host depends on the site CA
		return due, nil
	}
	ca, err := cachedSecret(ctx, client, caSecret())
	if err != nil {
		return nil, err
	}
	source := expiry.Source{
		Name:   "Secret " + caSecret().String(),
		Remedy: "put a new CA with its chain into the Secret; if the root changes, let the tills trust the new root first",
	}
	chain := expiry.Parse(ca.Data[corev1.TLSCertKey])
	if len(chain) == 0 { // a spoilt CA renews nothing, and what it has issued stays in use
		chain = expiry.Parse(issued)
	}
	return append(due, source.Chain(chain, expiry.Renewed(ca.Annotations), now)...), nil
}

// ExpiringIntermediate returns the site's CA from the hub if that expires soon.
func ExpiringIntermediate(ctx context.Context, client kubernetes.Interface, now time.Time) ([]expiry.Certificate, error) {
	secret, err := cachedSecret(ctx, client, intermediateSecret())
	if err != nil {
		return nil, err
	}
	source := expiry.Source{
		Name:   "Secret " + intermediateSecret().String(),
		Remedy: "connect the site to its hub; `atoll status` on the leader says why the hub does not renew the CA",
	}
	return source.Chain(expiry.Parse(secret.Data[corev1.TLSCertKey]), false, now), nil
}

// cachedSecret returns an empty Secret for one that does not exist.
func cachedSecret(ctx context.Context, client kubernetes.Interface, name types.NamespacedName) (*corev1.Secret, error) {
	secret, err := client.CoreV1().Secrets(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		return &corev1.Secret{}, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the Secret %s: %w", name, err)
	}
	return secret, nil
}
