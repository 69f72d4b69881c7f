package releases

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
)

// Releases and generated values are kept in Secrets, as Helm keeps its releases: they are encrypted at rest with the other
// Secrets, are part of every snapshot, and an administrator can see and delete them. The type holds the format's version.
const (
	releaseType    = "fleet.atoll.dev/release.v1"   // a release as zstd-compressed JSON
	generatedType  = "fleet.atoll.dev/generated.v1" // a helmchart.Record as JSON
	storedKey      = "content"
	LabelReleaseOf = "fleet.atoll.dev/release-of"
)

// storedRelease keeps a team's release under a key that older binaries do not read. After a downgrade they would run its
// deletion hooks with full rights.
type storedRelease struct {
	Release
	OfTeam *Release `json:"ofTeam,omitempty"`
}

func SecretName(app, key string) string {
	return "atoll.release." + app + "." + wire.Digest(key).Short()
}

// recordName is that of the Helm release, not of the app, so that a renamed app keeps its passwords.
func recordName(c *wire.Chart) string { return "atoll.generated." + c.Namespace + "." + c.Release }

// readSecret returns a Secret of the store; one that does not exist yet has no resource version.
func readSecret(ctx context.Context, c *cluster.Cluster, name string, kind corev1.SecretType) (*corev1.Secret, error) {
	s := &corev1.Secret{}
	err := c.Site().Client.Get(ctx, client.ObjectKey{Namespace: StoreNamespace(c), Name: name}, s)
	switch {
	case apierrors.IsNotFound(err):
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: StoreNamespace(c), Name: name}, Type: kind}, nil
	case err != nil:
		return nil, fmt.Errorf("read Secret %s/%s: %w", StoreNamespace(c), name, err)
	case s.Type != kind:
		return nil, fmt.Errorf("the Secret %s/%s has the type %s, not %s: upgrade atoll on this node", StoreNamespace(c), name, s.Type, kind)
	}
	return s, nil
}

// writeSecret fails if the Secret has changed since it was read, so that a deposed leader cannot replace a password.
func writeSecret(ctx context.Context, c *cluster.Cluster, s *corev1.Secret, data []byte) (err error) {
	if len(data) > corev1.MaxSecretSize {
		return fmt.Errorf("the Secret %s/%s would have %d bytes, more than Kubernetes allows: split the chart into several apps", s.Namespace, s.Name, len(data))
	}
	s.Data = map[string][]byte{storedKey: data}
	if s.ResourceVersion == "" {
		err = c.Site().Client.Create(ctx, s)
	} else {
		err = c.Site().Client.Update(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("write Secret %s/%s: %w", s.Namespace, s.Name, err)
	}
	return nil
}

func storeRelease(ctx context.Context, c *cluster.Cluster, in *Input, rel *Release) error {
	s, err := readSecret(ctx, c, SecretName(in.App.Name, in.Key), releaseType)
	if err != nil {
		return err
	}
	stored := storedRelease{Release: *rel}
	if in.Bundle.Team != "" {
		stored = storedRelease{OfTeam: &Release{Objects: rel.Objects, Hooks: rel.Hooks, Team: in.Bundle.Team}}
	}
	data, err := json.Marshal(stored)
	if err == nil {
		data, err = content.Compress(data, nil)
	}
	if err != nil {
		return err
	}
	s.Labels = map[string]string{LabelReleaseOf: in.App.Name}
	return writeSecret(ctx, c, s, data)
}

// Stored returns nil when there is none.
func Stored(ctx context.Context, c *cluster.Cluster, app, key string) (*Release, error) {
	if key == "" {
		return nil, nil
	}
	s, err := readSecret(ctx, c, SecretName(app, key), releaseType)
	if err != nil || s.ResourceVersion == "" {
		return nil, err
	}
	var stored storedRelease
	data, err := content.Decompress(s.Data[storedKey], nil, wire.MaxBundle)
	if err != nil || wire.Unmarshal(data, &stored) != nil {
		return nil, fmt.Errorf("the Secret %s/%s is damaged: delete it, and the site renders the release again", s.Namespace, s.Name)
	}
	rel := cmp.Or(stored.OfTeam, &stored.Release)
	for _, o := range rel.Objects {
		cluster.PlainNumbers(o)
	}
	for _, h := range rel.Hooks {
		cluster.PlainNumbers(h.Object)
	}
	return rel, nil
}

// Drop deletes the stored releases of an app but those with the given keys.
func Drop(ctx context.Context, c *cluster.Cluster, app string, keep []string) error {
	stored := metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "SecretList"}}
	err := c.Site().Client.List(ctx, &stored, client.InNamespace(StoreNamespace(c)), client.MatchingLabels{LabelReleaseOf: app})
	for _, s := range stored.Items {
		if !slices.ContainsFunc(keep, func(key string) bool { return SecretName(app, key) == s.Name }) {
			err = errors.Join(err, client.IgnoreNotFound(c.Site().Client.Delete(ctx, &corev1.Secret{ObjectMeta: s.ObjectMeta})))
		}
	}
	if err != nil {
		return fmt.Errorf("delete old releases of %s: %w", app, err)
	}
	return nil
}

func storedRecord(ctx context.Context, c *cluster.Cluster, chart *wire.Chart) (helmchart.Record, *corev1.Secret, error) {
	s, err := readSecret(ctx, c, recordName(chart), generatedType)
	if err != nil || s.ResourceVersion == "" {
		return nil, s, err
	}
	var record helmchart.Record
	if json.Unmarshal(s.Data[storedKey], &record) != nil {
		return nil, nil, fmt.Errorf("the Secret %s/%s is damaged: restore it from a snapshot, or delete it to generate new values", s.Namespace, s.Name)
	}
	return record, s, nil
}

func StoreNamespace(c *cluster.Cluster) string {
	return transfer.Scope{Guest: c.Guest}.StoreNamespace()
}
