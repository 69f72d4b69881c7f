package images

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/staging"
)

// releaseImages are the images of one release, and the credentials that the release brings.
type releaseImages struct {
	uses     []imageUse
	binaries []staging.Binary
	secrets  map[types.NamespacedName]*corev1.Secret
	accounts map[types.NamespacedName][]string // their imagePullSecrets
	// changesRegistries is set for a release with SiteSettings, whose mirrors and credentials apply only once it is
	// active.
	changesRegistries bool
	// incomplete is set when secrets or a chart's output were not available, so that the release is listed again.
	incomplete bool
}

type imageUse struct {
	image       staging.Image // without PullSecrets
	account     types.NamespacedName
	pullSecrets []string
	events      []wire.HookEvent // nil unless a hook uses the image
}

// imagesOf lists the images of a release. It fails only when the API does: a release that cannot be applied has fewer
// images or none, and the worker reports the reason after the activation.
func (s *Sets) imagesOf(ctx context.Context, r wantedRelease) (*releaseImages, error) {
	images := &releaseImages{secrets: map[types.NamespacedName]*corev1.Secret{}, accounts: map[types.NamespacedName][]string{}}
	b, err := s.depot.Bundle(r.app.Bundle)
	if err != nil || r.app.Unfit != "" || b.Supported() != nil {
		return images, nil
	}
	hidden, err := releases.SecretsOf(s.cfg.Identity, r.app, b)
	images.incomplete = err != nil && r.role != staging.LastGood
	in := &releases.Input{App: r.app, Key: r.app.Key(), Bundle: b, Hidden: hidden}
	var rel *releases.Release
	if b.Chart != nil {
		if rel, err = s.chartForImages(ctx, in, r); err != nil {
			return nil, err
		}
		images.incomplete = rel == nil && r.role != staging.LastGood
	}
	if rel == nil { // of a chart, this is the hub's preview
		rel = fillLeniently(in)
	}
	if b.Team != "" {
		images.incomplete = s.confine(rel, b.Team) || images.incomplete
	}
	for _, o := range rel.Objects {
		images.add(b, o, nil)
	}
	for _, h := range rel.Hooks {
		images.add(b, h.Object, h.Events)
	}
	for _, image := range b.Images {
		if image.Listed {
			images.uses = append(images.uses, imageUse{image: staging.Image{Reference: image.Reference, Digest: string(image.Digest)}})
		}
	}
	return images, nil
}

// confine drops the objects that a team may not apply, and reports whether there were any. Those could name another
// namespace's pull secrets, replace them, or have a binary downloaded.
func (s *Sets) confine(rel *releases.Release, name string) (dropped bool) {
	t, guest := releases.TeamOf(s.depot, name), s.worker.Cluster().Guest
	refused := func(object wire.Manifest) bool {
		o := unstructured.Unstructured{Object: object}
		same := func(namespace string) bool { return guest.Namespace(namespace) == guest.Namespace(o.GetNamespace()) }
		ok := t != nil && team.MayUse(t, o.GroupVersionKind().GroupKind()) && slices.ContainsFunc(t.Spec.Namespaces, same)
		dropped = dropped || !ok
		return !ok
	}
	rel.Objects = slices.DeleteFunc(rel.Objects, refused)
	rel.Hooks = slices.DeleteFunc(rel.Hooks, func(h wire.Hook) bool { return refused(h.Object) })
	return dropped
}

// chartForImages returns a chart's output at this site without storing anything, or nil if there is none.
func (s *Sets) chartForImages(ctx context.Context, in *releases.Input, r wantedRelease) (*releases.Release, error) {
	if r.role != staging.Staging {
		// A stored release that cannot be read is the worker's to report.
		if rel, _ := releases.Stored(ctx, s.worker.Cluster(), r.app.Name, in.Key); rel != nil || r.role == staging.LastGood {
			return rel, ctx.Err()
		}
	}
	l, err := records.ReadLifecycle(ctx, s.depot.KV, r.app.Name)
	if err != nil {
		return nil, ctx.Err()
	}
	l.Action, l.Revision = records.ActionUpgrade, l.Revision+1
	if r.install {
		l.Action = records.ActionInstall
	}
	rel, err := releases.RenderChart(ctx, s.worker.Cluster(), in, l, releases.DryRun)
	if err != nil {
		s.cfg.Log.Debug("a chart is staged by the hub's preview", "app", r.app.Name, "err", releases.Redacted(err, in.Hidden))
		return nil, ctx.Err()
	}
	return rel, nil
}

// fillLeniently fills in variables and secrets as far as they are there. It changes the bundle.
func fillLeniently(in *releases.Input) *releases.Release {
	rel := &releases.Release{}
	variables, err := in.Variables()
	if err != nil {
		return rel
	}
	fill := func(index int, o wire.Manifest) wire.Manifest {
		_ = variables.Fill(o) // what cannot be filled in stays as it is
		if secrets.IsEncrypted(o) && secrets.Put(o, secrets.OfObject(in.Hidden, index)) != nil && o["kind"] == "Secret" {
			return nil
		}
		return o
	}
	for i, o := range in.Bundle.Objects {
		if o = fill(i, o); o != nil && !wire.UninstallHook(o) {
			rel.Objects = append(rel.Objects, o)
		}
	}
	for i, h := range in.Bundle.Hooks {
		h.Object = fill(len(in.Bundle.Objects)+i, h.Object)
		rel.Hooks = append(rel.Hooks, h)
	}
	return rel
}

// add notes what one object contributes. Fields of the wrong type are left to the API server's validation.
func (r *releaseImages) add(b *wire.Bundle, object wire.Manifest, events []wire.HookEvent) {
	o := unstructured.Unstructured{Object: object}
	name := types.NamespacedName{Namespace: cmp.Or(o.GetNamespace(), metav1.NamespaceDefault), Name: o.GetName()}
	switch o.GroupVersionKind().GroupKind().String() {
	case "Secret":
		if s := convert[corev1.Secret](object); s.Type == corev1.SecretTypeDockerConfigJson || s.Type == corev1.SecretTypeDockercfg {
			s.Namespace = name.Namespace
			r.secrets[name] = pullSecret(s)
		}
	case "ServiceAccount":
		r.accounts[name] = secretNames(convert[corev1.ServiceAccount](object).ImagePullSecrets)
	case "SiteSettings.atoll.dev":
		r.changesRegistries = true
	case "ClusterVersion.atoll.dev":
		r.binaries = binariesOf(object)
	}
	for _, use := range wire.ImagesOf(object) {
		pod := convert[corev1.PodSpec](use.PodSpec)
		r.uses = append(r.uses, imageUse{
			image: staging.Image{
				Reference: use.Reference, Digest: string(b.ImageDigest(use.Reference)),
				NeverPull: use.PullPolicy == string(corev1.PullNever), Optional: use.Idle,
				Pod: &corev1.PodSpec{NodeName: pod.NodeName, NodeSelector: pod.NodeSelector, Affinity: pod.Affinity, Tolerations: pod.Tolerations},
			},
			account:     types.NamespacedName{Namespace: name.Namespace, Name: cmp.Or(pod.ServiceAccountName, pod.DeprecatedServiceAccount, "default")},
			pullSecrets: use.PullSecrets, events: events,
		})
	}
}

// forStager adds the pull secrets. An image is optional where the activation does not need it, and where only the
// activation can make it available: waiting for those would never end.
func (r *releaseImages) forStager(ctx context.Context, credentials *pullCredentials, install bool) ([]staging.Image, error) {
	needed := []wire.HookEvent{wire.PreUpgrade, wire.PostUpgrade}
	if install {
		needed = []wire.HookEvent{wire.PreInstall, wire.PostInstall}
	}
	var images []staging.Image
	for _, use := range r.uses {
		image := use.image
		if use.events != nil && !slices.ContainsFunc(use.events, func(e wire.HookEvent) bool { return slices.Contains(needed, e) }) {
			image.Optional = true
		}
		if image.Digest == "" && image.Pod != nil {
			found, all, err := credentials.of(ctx, use)
			if err != nil {
				return nil, err
			}
			image.PullSecrets, image.Optional = found, image.Optional || !all || r.changesRegistries
		}
		images = append(images, image)
	}
	return images, nil
}

// pullCredentials finds pull secrets in the site's releases, and else in the cluster.
type pullCredentials struct {
	cluster  *cluster.Cluster
	secrets  map[types.NamespacedName]*corev1.Secret // nil for one that does not exist
	accounts map[types.NamespacedName][]string
}

func newPullCredentials(c *cluster.Cluster) *pullCredentials {
	return &pullCredentials{cluster: c, secrets: map[types.NamespacedName]*corev1.Secret{}, accounts: map[types.NamespacedName][]string{}}
}

func (p *pullCredentials) add(r *releaseImages) {
	maps.Copy(p.secrets, r.secrets)
	for name, list := range r.accounts {
		if len(list) > 0 { // else somebody may have added some in the cluster
			p.accounts[name] = list
		}
	}
}

// of returns a pod's pull secrets, and whether all of them exist. As in Kubernetes, those of the service account count
// only if the pod names none.
func (p *pullCredentials) of(ctx context.Context, use imageUse) (found []corev1.Secret, all bool, err error) {
	names := use.pullSecrets
	if len(names) == 0 {
		if _, known := p.accounts[use.account]; !known {
			var account corev1.ServiceAccount
			if _, err := p.get(ctx, use.account, &account); err != nil {
				return nil, false, err
			}
			p.accounts[use.account] = secretNames(account.ImagePullSecrets)
		}
		names = p.accounts[use.account]
	}
	for _, name := range names {
		key := types.NamespacedName{Namespace: use.account.Namespace, Name: name}
		if _, known := p.secrets[key]; !known {
			var live corev1.Secret
			exists, err := p.get(ctx, key, &live)
			if err != nil {
				return nil, false, err
			}
			if p.secrets[key] = nil; exists {
				p.secrets[key] = pullSecret(&live)
			}
		}
		if s := p.secrets[key]; s != nil {
			found = append(found, *s)
		}
	}
	return found, len(found) == len(names), nil
}

// get takes a name that no object can have for a missing object, so that one bad release does not stop all staging.
func (p *pullCredentials) get(ctx context.Context, key types.NamespacedName, into client.Object) (exists bool, err error) {
	if len(validation.IsDNS1123Label(key.Namespace))+len(validation.IsDNS1123Subdomain(key.Name)) > 0 {
		return false, nil
	}
	err = p.cluster.Client.Get(ctx, key, into)
	if client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("read the pull credentials %s: %w", key, err)
	}
	return err == nil, nil
}

// pullSecret returns what the stager reads of a Secret.
func pullSecret(s *corev1.Secret) *corev1.Secret {
	out := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}, Type: s.Type, Data: map[string][]byte{}}
	maps.Copy(out.Data, s.Data)
	for key, text := range s.StringData {
		out.Data[key] = []byte(text)
	}
	return out
}

func secretNames(references []corev1.LocalObjectReference) (names []string) {
	for _, r := range references {
		names = append(names, r.Name)
	}
	return names
}

// convert returns as much of an object as fits its Go type.
func convert[T any](object wire.Manifest) *T {
	var typed T
	if data, err := json.Marshal(object); err == nil {
		_ = json.Unmarshal(data, &typed) // fields that do not fit stay empty
	}
	return &typed
}
