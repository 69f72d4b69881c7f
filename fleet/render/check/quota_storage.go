package check

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// storageUse is what the apps of a site store in one namespace.
type storageUse struct {
	claims    map[string]corev1.PersistentVolumeClaimSpec // by name
	snapshots map[string]string                           // by name: the source claim
}

// storageOf also counts what the commit removes and guards keep. Only the site knows what earlier commits have left.
func (q quotaCheck) storageOf(s *Site, apps []AppAt, namespace string) storageUse {
	u := storageUse{map[string]corev1.PersistentVolumeClaimSpec{}, map[string]string{}}
	for _, a := range apps {
		before, after := q.before(s, a), q.after(s, a)
		bundle := q.Bundle(after.Digest)
		if bundle == nil {
			continue
		}
		for _, o := range q.chargedIn(before.Digest).storage {
			if o.id().Namespace == namespace && q.KeepsRemoved(o.Data, bundle.Guards) {
				u.add(&Object{Data: manifest.Fill(o.Data, q.filled(before))})
			}
		}
		values := q.filled(after)
		for _, o := range q.chargedIn(after.Digest).storage {
			if o.id().Namespace == namespace {
				u.add(&Object{Data: manifest.Fill(o.Data, values)})
			}
		}
		for _, w := range q.chargedIn(after.Digest).workloads {
			if w.kind() == "StatefulSet" && w.id().Namespace == namespace {
				replicas, _ := w.read(values)
				u.addTemplates(&Object{Data: manifest.Fill(w.Data, values)}, replicas)
			}
		}
	}
	return u
}

func (u storageUse) add(o *Object) {
	var spec corev1.PersistentVolumeClaimSpec
	if i := o.id(); wire.Object(i).IsSnapshot() {
		u.snapshots[i.Name] = manifest.Text(o.Data, "spec", "source", "persistentVolumeClaimName")
	} else if manifest.Convert(o.Data["spec"], &spec) {
		u.claims[i.Name] = spec
	}
}

func (u storageUse) addTemplates(set *Object, replicas int64) {
	var templates []corev1.PersistentVolumeClaim
	if !manifest.Convert(dryrun.At(set.Data, []string{"spec", "volumeClaimTemplates"}), &templates) {
		return // the check of the object says why
	}
	for _, t := range templates {
		for ordinal := range replicas {
			u.claims[fmt.Sprintf("%s-%s-%d", t.Name, set.id().Name, ordinal)] = t.Spec
		}
	}
}

// countsAs reports whether a quota's entry is the given one, for all classes or for that of a claim.
func countsAs(name, entry corev1.ResourceName, claim corev1.PersistentVolumeClaimSpec) bool {
	return name == entry || name == corev1.ResourceName(ptr.Deref(claim.StorageClassName, ""))+".storageclass.storage.k8s.io/"+entry
}

func (u storageUse) excesses(namespace string, name corev1.ResourceName, limit resource.Quantity) []excess {
	var claims, snapshots resource.Quantity
	for _, claim := range u.claims {
		if countsAs(name, corev1.ResourceRequestsStorage, claim) {
			claims.Add(*claim.Resources.Requests.Storage())
		} else if countsAs(name, corev1.ResourcePersistentVolumeClaims, claim) {
			claims.Add(resource.MustParse("1"))
		}
	}
	for _, source := range u.snapshots {
		if claim := u.claims[source]; countsAs(name, corev1.ResourceRequestsStorage, claim) {
			snapshots.Add(*claim.Resources.Requests.Storage())
		}
	}
	claims.Format = limit.Format // else the order of the map would choose between Gi and G
	switch all := plus(claims, 1, snapshots); {
	case claims.Cmp(limit) > 0:
		return []excess{{
			text: fmt.Sprintf("the claims in namespace %s need %s", namespace, &claims),
			try:  "make the new claims smaller; a removed claim counts unless guards.allowDelete lets sites delete its data",
		}}
	case all.Cmp(limit) > 0:
		return []excess{{
			text: fmt.Sprintf("the claims and snapshots in namespace %s need %s, so a new snapshot or volume has to wait", namespace, &all),
			try:  "remove a snapshot and set `guards: {allowDelete: [VolumeSnapshot/NAME]}`", snapshots: true,
		}}
	}
	return nil
}

// ClaimExceedsQuota reports whether an object is a claim that is larger than its team's whole quota. t may be nil.
func ClaimExceedsQuota(m wire.Manifest, t *repo.Team) bool {
	var spec corev1.PersistentVolumeClaimSpec
	if t == nil || manifest.Kind(m) != "PersistentVolumeClaim" || !manifest.Convert(m["spec"], &spec) {
		return false
	}
	for name, text := range t.Spec.Quota {
		limit, err := quantity.Parse(text)
		if err == nil && countsAs(corev1.ResourceName(name), corev1.ResourceRequestsStorage, spec) && spec.Resources.Requests.Storage().Cmp(limit) > 0 {
			return true
		}
	}
	return false
}
