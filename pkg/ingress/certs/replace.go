package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

const rekeyAnnotation = "atoll.dev/rekey"

// ReplaceCA replaces the site CA once for each rekey, and returns the SHA-256 of the new certificate in hex. The
// fingerprint is empty if the site has no CA, or an external one, which only its owner can replace.
func ReplaceCA(ctx context.Context, client kubernetes.Interface, rekey string) (fingerprint string, external bool, err error) {
	secrets := client.CoreV1().Secrets(caSecret().Namespace)
	secret, err := secrets.Get(ctx, caSecret().Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", false, nil
	} else if err != nil {
		return "", false, fmt.Errorf("read the ingress CA: %w", err)
	}
	if old, err := tls.X509KeyPair(siteca.KeyPair(secret.Data)); err != nil || !strings.HasPrefix(old.Leaf.Issuer.CommonName, "atoll ingress CA ") {
		return "", true, nil //nolint:nilerr // atoll does not generate an unusable CA
	}
	if secret.Annotations[rekeyAnnotation] != rekey {
		if secret.Data, err = siteca.NewRoot(time.Now()); err != nil {
			return "", false, err
		}
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, rekeyAnnotation, rekey)
		if _, err := secrets.Update(ctx, secret, metav1.UpdateOptions{FieldManager: source.FieldManager}); err != nil {
			return "", false, fmt.Errorf("replace the ingress CA: %w", err)
		}
	}
	pair, err := tls.X509KeyPair(siteca.KeyPair(secret.Data))
	if err != nil {
		return "", false, err
	}
	return fmt.Sprintf("%x", sha256.Sum256(pair.Leaf.Raw)), false, nil
}
