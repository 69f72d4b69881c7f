package alerting

import (
	"cmp"
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/alert/notify"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// destinationOf reads a Receiver's Secret for each use, so that a changed credential needs no restart.
func destinationOf(ctx context.Context, cfg Config, r *api.Receiver) (*notify.Destination, error) {
	if _, err := metav1.LabelSelectorAsSelector(r.Spec.Selector); err != nil {
		return nil, fmt.Errorf("spec.selector: %w", err)
	}
	name := cmp.Or(r.Spec.SecretRef, "receiver-"+r.Name)
	data, err := secretData(ctx, cfg.Objects, r, name)
	if err != nil {
		return nil, err
	}
	d, err := notify.NewDestination(&r.Spec, data, cfg.HubURL)
	if err != nil {
		return nil, fmt.Errorf("the Secret %s/%s: %w", objects.SecretsNamespace, name, err)
	}
	return d, nil
}

// secretData returns the Secret's data, after adding a signing secret for a webhook that has none.
func secretData(ctx context.Context, client *objects.Client, r *api.Receiver, name string) (map[string][]byte, error) {
	create := fmt.Sprintf("kubectl -n %s create secret generic %s --type %s --from-file KEY=FILE", objects.SecretsNamespace, name, api.ReceiverSecretType)
	secret, err := client.Secret(ctx, name)
	switch {
	case apierrors.IsNotFound(err) && (r.Spec.SecretRef != "" || notify.SpecURL(&r.Spec) == ""):
		return nil, remedy.Wrap(fmt.Errorf("the Secret %s/%s does not exist", objects.SecretsNamespace, name), "%s", create)
	case apierrors.IsNotFound(err):
		secret = &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Type: api.ReceiverSecretType}
	case err != nil:
		return nil, fmt.Errorf("read the Secret %s: %w", name, err)
	case secret.Type != api.ReceiverSecretType:
		return nil, remedy.Wrap(fmt.Errorf("the Secret %s/%s has the type %s, not %s", objects.SecretsNamespace, name, secret.Type, api.ReceiverSecretType),
			"use a new Secret: %s", create)
	}
	if _, has := secret.Data[notify.KeySigningSecret]; has || r.Spec.Webhook == nil {
		return secret.Data, nil
	}
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	secret.Data[notify.KeySigningSecret] = []byte(notify.NewSigningSecret())
	switch err := writeSecret(ctx, client, secret); {
	case apierrors.IsAlreadyExists(err), apierrors.IsConflict(err): // a test and the sender of a new Receiver may meet
		return secretData(ctx, client, r, name)
	case err != nil:
		return nil, fmt.Errorf("store a signing secret in the Secret %s: %w", name, err)
	}
	return secret.Data, nil
}

// writeSecret fails if the Secret has changed since it was read.
func writeSecret(ctx context.Context, client *objects.Client, secret *corev1.Secret) error {
	secret.APIVersion, secret.Kind = "v1", "Secret"
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(secret)
	if err != nil {
		return err
	}
	secrets := client.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace(objects.SecretsNamespace)
	if o := (&unstructured.Unstructured{Object: fields}); secret.ResourceVersion == "" {
		_, err = secrets.Create(ctx, o, metav1.CreateOptions{FieldManager: objects.FieldManager})
	} else {
		_, err = secrets.Update(ctx, o, metav1.UpdateOptions{FieldManager: objects.FieldManager})
	}
	return err
}
