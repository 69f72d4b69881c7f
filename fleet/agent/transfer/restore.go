package transfer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/internal/contract/appcert"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
)

// Plan is what a restore creates, under the names of the target.
type Plan struct {
	Namespaces []string
	// Early are the definitions and classes that claims and other objects need, and the CA, since the first Ingress would
	// cause a new one. Late are all the rest.
	Early, Late []*unstructured.Unstructured
	Claims      []Claim
	// Unsaved are the claims that have no backup, as NAMESPACE/NAME.
	Unsaved []string
	// Lost are those of them that are not expendable, under their names at home.
	Lost []string
	// Names are the site's namespaces and Services, for guest.Map.
	Names []string
}

// Claim is a claim and the backup that fills it. Object is nil if the archive lacks the claim.
type Claim struct {
	Namespace, Name string
	Object          *unstructured.Unstructured
	Backup          volumeapi.VolumeBackup
}

// NewPlan picks one site's part of a backup, and renames it from the source to the target. from and to are nil where the
// site is at home. It changes the archive, and adds the site's names to to.
func NewPlan(archive *Archive, volumes []volumeapi.VolumeBackup, from, to *guest.Map) *Plan {
	source, p := Scope{Guest: from, Guests: archive.Guests}, &Plan{}
	home := func(name string) string {
		if from == nil {
			return name
		}
		return strings.TrimSuffix(name, guest.Suffix(from.Site))
	}
	for _, name := range archive.Names {
		if source.Has(name[strings.LastIndex(name, ".")+1:]) {
			p.Names = append(p.Names, home(name))
		}
	}
	to.Add(p.Names)
	claims, needed := map[string]*unstructured.Unstructured{}, map[*unstructured.Unstructured]string{}
	for _, manifest := range archive.Objects {
		o := &unstructured.Unstructured{Object: manifest}
		if !belongs(o, source, to != nil) {
			continue
		}
		if is(o, "PersistentVolumeClaim") && !expendable.Marked(o) && !slices.Contains(archive.Expendable, o.GetNamespace()+"/"+o.GetName()) {
			needed[o] = home(o.GetNamespace()) + "/" + o.GetName()
		}
		stored := isGenerated(o) || isIngressCA(o)
		unstructured.RemoveNestedField(manifest, "metadata", "labels", guest.Label)
		from.Home(manifest)
		to.Object(manifest)
		if stored {
			o.SetNamespace(Scope{Guest: to}.StoreNamespace())
		}
		switch {
		case is(o, "PersistentVolumeClaim"):
			claims[o.GetNamespace()+"/"+o.GetName()] = o
		case is(o, "Namespace"):
			p.Namespaces, p.Early = append(p.Namespaces, o.GetName()), append(p.Early, o)
		case o.GetKind() == "CustomResourceDefinition", o.GetKind() == "StorageClass", isIngressCA(o):
			p.Early = append(p.Early, o)
		default:
			p.Late = append(p.Late, o)
		}
	}
	for _, v := range volumes {
		if source.Has(v.Namespace) || (from == nil && to == nil && guest.System(v.Namespace) && !strings.Contains(v.Namespace, "--")) {
			namespace := to.Namespace(home(v.Namespace))
			p.Claims = append(p.Claims, Claim{namespace, v.Claim, claims[namespace+"/"+v.Claim], v})
			p.Namespaces = append(p.Namespaces, namespace)
			delete(claims, namespace+"/"+v.Claim)
		}
	}
	for name, o := range claims {
		p.Unsaved = append(p.Unsaved, name)
		if atHome, ok := needed[o]; ok {
			p.Lost = append(p.Lost, atHome)
		}
		if o.GetLabels()[labelApp] == "" { // no app would create it
			p.Late = append(p.Late, o)
		}
	}
	slices.Sort(p.Unsaved)
	slices.Sort(p.Lost)
	p.Namespaces = slices.Compact(slices.Sorted(slices.Values(p.Namespaces)))
	// Admission comes last: its webhooks have no pods yet, and would refuse whatever follows.
	slices.SortStableFunc(p.Late, func(a, b *unstructured.Unstructured) int { return cmp.Compare(lateness(a), lateness(b)) })
	return p
}

func lateness(o *unstructured.Unstructured) int {
	if o.GroupVersionKind().Group == "admissionregistration.k8s.io" {
		return 1
	}
	return 0
}

// belongs reports whether an object of an archive is one of the source scope's, and goes to the target.
func belongs(o *unstructured.Unstructured, source Scope, toGuest bool) bool {
	namespace := o.GetNamespace()
	switch {
	case isGenerated(o), isIngressCA(o):
		return namespace == source.StoreNamespace()
	case is(o, "Namespace"):
		return source.Has(o.GetName())
	case is(o, "Secret") && o.GetLabels()[appcert.Label] != "" && !toGuest:
		// The lost nodes' CA is revoked, so pods wait for a new certificate. A guest's host may issue none.
		return false
	case toGuest && !guest.Moves(o.Object):
		return false
	case o.GetKind() == "CustomResourceDefinition", o.GetKind() == "StorageClass":
		return true
	case namespace == "" && source.Guest != nil:
		return o.GetLabels()[guest.Label] == source.Guest.Site
	case namespace == "":
		return o.GetLabels()[guest.Label] == ""
	case guest.System(namespace):
		return source.Guest == nil && !strings.Contains(namespace, "--")
	}
	return source.Has(namespace)
}

// Put brings objects into a scope, and returns those that the API has refused with the reason for each. Inside the
// scope's namespaces the archive wins. Anything else may be in use by others, and is created only if it is missing.
func Put(ctx context.Context, c client.Client, s Scope, objects []*unstructured.Unstructured) (refused []*unstructured.Unstructured, reasons []string) {
	for _, original := range objects {
		o := original.DeepCopy()
		var err error
		if (s.Has(o.GetNamespace()) && !is(o, "PersistentVolumeClaim")) || is(o, "Namespace") || isGenerated(o) ||
			(isIngressCA(o) && s.Guest != nil) {
			err = c.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.ForceOwnership, client.FieldOwner(fieldManager))
		} else {
			if o.GetNamespace() == "" && s.Guest != nil {
				s.Guest.Mark(o)
			}
			err = client.IgnoreAlreadyExists(c.Create(ctx, o, client.FieldOwner(fieldManager)))
		}
		if err == nil {
			continue
		}
		reason := err.Error()
		if is(o, "Secret") { // the API may quote a value
			reason = "the API has refused it"
		}
		name := strings.TrimPrefix(original.GetNamespace()+"/"+original.GetName(), "/")
		refused, reasons = append(refused, original), append(reasons, fmt.Sprintf("%s %s is not restored: %s", original.GetKind(), name, reason))
	}
	return refused, reasons
}
