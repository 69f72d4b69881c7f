package hubclient

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
)

// secretsNamespace holds the Secrets that Sources name.
const secretsNamespace = "atoll-fleet"

// Sources lists the sources.
func (c *Client) Sources(ctx context.Context) ([]api.Source, error) {
	return kinds.List[api.Source](ctx, c.objects, metav1.ListOptions{})
}

// SetSigningKeys makes a source require signatures from the keys in a file, or none if keys is nil.
//
// The Secret is named after its content, so new keys change the Source's spec, and the hub acts on them at once.
func (c *Client) SetSigningKeys(ctx context.Context, name string, keys []byte) error {
	source, err := kinds.Get[api.Source](ctx, c.objects, name)
	if err != nil {
		return err
	}
	secrets := c.objects.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace(secretsNamespace)
	prefix := "signers." + name + "."
	var patch struct {
		Spec struct {
			Verify *api.SourceVerify `json:"verify"`
		} `json:"spec"`
	}
	if keys != nil {
		digest := sha256.Sum256(keys)
		secret := &corev1.Secret{
			TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s%x", prefix, digest[:5])},
			Data:       map[string][]byte{"keys": keys},
		}
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(secret)
		if err != nil {
			return err
		}
		object := &unstructured.Unstructured{Object: fields}
		if _, err = secrets.Create(ctx, object, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
			_, err = secrets.Update(ctx, object, metav1.UpdateOptions{}) // drops keys that were added by hand
		}
		if apierrors.IsForbidden(err) {
			err = remedy.Wrap(err, "use the hub's admin.kubeconfig, or ask for the right to write Secrets in %s", secretsNamespace)
		}
		if err != nil {
			return fmt.Errorf("store the keys: %w", err)
		}
		patch.Spec.Verify = &api.SourceVerify{SecretRef: secret.Name}
	}
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	if _, err := kinds.Client[api.Source](c.objects).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("change source %s: %w", name, err)
	}
	old, next := source.Spec.Verify, patch.Spec.Verify
	replaced := old != nil && (next == nil || *next != *old)
	if replaced && strings.HasPrefix(old.SecretRef, prefix) {
		_ = secrets.Delete(ctx, old.SecretRef, metav1.DeleteOptions{}) // public keys that nothing names do no harm
	}
	return nil
}

// UnblockSource sets a source's spec.unblockedAt.
func (c *Client) UnblockSource(ctx context.Context, name string, now time.Time) error {
	patch := fmt.Appendf(nil, `{"spec":{"unblockedAt":%q}}`, now.UTC().Format(time.RFC3339))
	_, err := kinds.Client[api.Source](c.objects).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil {
		return fmt.Errorf("unblock source %s: %w", name, err)
	}
	return nil
}
