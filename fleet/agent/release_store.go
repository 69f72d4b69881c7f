package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/internal/helmchart"
)

// Releases and generated values are kept in Secrets, as Helm keeps its releases: they are encrypted at rest with the other
// Secrets, are part of every snapshot, and an administrator can see and delete them. The type holds the format's version.
const (
	releaseType    = "fleet.atoll.dev/release.v1"   // a release as zstd-compressed JSON
	generatedType  = "fleet.atoll.dev/generated.v1" // a helmchart.Record as JSON
	storedKey      = "content"
	labelReleaseOf = "fleet.atoll.dev/release-of"
)

func releaseName(app, key string) string {
	return "atoll.release." + app + "." + wire.Digest(key).Short()
}

// recordName is that of the Helm release, not of the app, so that a renamed app keeps its passwords.
func recordName(c *wire.Chart) string { return "atoll.generated." + c.Namespace + "." + c.Release }

// readSecret returns a Secret of the store; one that does not exist yet has no resource version.
func (c *cluster) readSecret(ctx context.Context, name string, kind corev1.SecretType) (*corev1.Secret, error) {
	s := &corev1.Secret{}
	err := c.client.Get(ctx, client.ObjectKey{Namespace: c.storeNamespace(), Name: name}, s)
	switch {
	case apierrors.IsNotFound(err):
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: c.storeNamespace(), Name: name}, Type: kind}, nil
	case err != nil:
		return nil, fmt.Errorf("read Secret %s/%s: %w", c.storeNamespace(), name, err)
	case s.Type != kind:
		return nil, fmt.Errorf("the Secret %s/%s has the type %s, not %s: upgrade atoll on this node", c.storeNamespace(), name, s.Type, kind)
	}
	return s, nil
}

// writeSecret fails if the Secret has changed since it was read, so that a deposed leader cannot replace a password.
func (c *cluster) writeSecret(ctx context.Context, s *corev1.Secret, data []byte) (err error) {
	if len(data) > corev1.MaxSecretSize {
		return fmt.Errorf("the Secret %s/%s would have %d bytes, more than Kubernetes allows: split the chart into several apps", s.Namespace, s.Name, len(data))
	}
	s.Data = map[string][]byte{storedKey: data}
	if s.ResourceVersion == "" {
		err = c.client.Create(ctx, s)
	} else {
		err = c.client.Update(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("write Secret %s/%s: %w", s.Namespace, s.Name, err)
	}
	return nil
}

func (c *cluster) storeRelease(ctx context.Context, in *releaseInput, rel *release) error {
	s, err := c.readSecret(ctx, releaseName(in.app.Name, in.key), releaseType)
	if err != nil {
		return err
	}
	data, err := json.Marshal(rel)
	if err == nil {
		data, err = content.Compress(data, nil)
	}
	if err != nil {
		return err
	}
	s.Labels = map[string]string{labelReleaseOf: in.app.Name}
	return c.writeSecret(ctx, s, data)
}

// storedRelease returns nil when there is none.
func (c *cluster) storedRelease(ctx context.Context, app, key string) (*release, error) {
	if key == "" {
		return nil, nil
	}
	s, err := c.readSecret(ctx, releaseName(app, key), releaseType)
	if err != nil || s.ResourceVersion == "" {
		return nil, err
	}
	var rel release
	data, err := content.Decompress(s.Data[storedKey], nil, wire.MaxBundle)
	if err != nil || wire.Unmarshal(data, &rel) != nil {
		return nil, fmt.Errorf("the Secret %s/%s is damaged: delete it, and the site renders the release again", s.Namespace, s.Name)
	}
	for _, o := range rel.Objects {
		plainNumbers(o)
	}
	for _, h := range rel.Hooks {
		plainNumbers(h.Object)
	}
	return &rel, nil
}

// dropReleases deletes the stored releases of an app but those with the given keys.
func (c *cluster) dropReleases(ctx context.Context, app string, keep []string) error {
	stored := metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "SecretList"}}
	err := c.client.List(ctx, &stored, client.InNamespace(c.storeNamespace()), client.MatchingLabels{labelReleaseOf: app})
	for _, s := range stored.Items {
		if !slices.ContainsFunc(keep, func(key string) bool { return releaseName(app, key) == s.Name }) {
			err = errors.Join(err, client.IgnoreNotFound(c.client.Delete(ctx, &corev1.Secret{ObjectMeta: s.ObjectMeta})))
		}
	}
	if err != nil {
		return fmt.Errorf("delete old releases of %s: %w", app, err)
	}
	return nil
}

func (c *cluster) storedRecord(ctx context.Context, chart *wire.Chart) (helmchart.Record, *corev1.Secret, error) {
	s, err := c.readSecret(ctx, recordName(chart), generatedType)
	if err != nil || s.ResourceVersion == "" {
		return nil, s, err
	}
	var record helmchart.Record
	if json.Unmarshal(s.Data[storedKey], &record) != nil {
		return nil, nil, fmt.Errorf("the Secret %s/%s is damaged: restore it from a snapshot, or delete it to generate new values", s.Namespace, s.Name)
	}
	return record, s, nil
}
