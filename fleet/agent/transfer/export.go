package transfer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/team"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	archiveFormat versioned.Format = 1
	// generatedType is the agent's Secret with the passwords that a chart has generated. Volumes are useless without them.
	generatedType = "fleet.atoll.dev/generated.v1"
	// ingressCA is the Secret with the key of the CA that the site's clients trust. A host keeps a guest's beside the
	// guest's generated passwords, unused, until the failback.
	ingressCA = "atoll-ingress-ca"
)

// Archive is what a backup holds of a cluster besides its volumes: whatever neither Git nor a controller brings back.
// Objects are restored through the API, and not as the datastore's snapshot, so that they fit into a cluster that runs.
type Archive struct {
	Objects []wire.Manifest `json:"objects"`
	// Names are all namespaces and Services, as in guest.Map.
	Names  []string `json:"names,omitempty"`
	Guests []string `json:"guests,omitempty"`
	// Releases are by guest, and the site's own are under "". An archive of an older binary has nil.
	Releases map[string][]AppReleases `json:"releases,omitempty"`
	// Expendable are the claims that may come back empty, as NAMESPACE/NAME. An archive of 0.6 or before names none.
	Expendable []string `json:"expendable,omitempty"`
}

// DecodeArchive reads what Export has written. No data is an empty archive.
func DecodeArchive(data []byte) (*Archive, error) {
	var a Archive
	if len(data) == 0 {
		return &a, nil
	}
	if err := archiveFormat.Check("the backup of the site's objects", data); err != nil {
		return nil, err
	}
	if err := wire.Unmarshal(data, &a); err != nil {
		return nil, fmt.Errorf("read the backup of the site's objects: %w", err)
	}
	return &a, nil
}

// transient are kinds that describe machines, or something that has happened or is happening.
func transient(kind schema.GroupKind) bool {
	switch kind.Group {
	case "":
		return slices.Contains([]string{"ComponentStatus", "Event", "Node", "PersistentVolume", "Pod"}, kind.Kind)
	case "events.k8s.io", "coordination.k8s.io", "metrics.k8s.io", "certificates.k8s.io", "snapshot.storage.k8s.io":
		return true
	}
	return kind == schema.GroupKind{Group: "batch", Kind: "Job"}
}

// Export adds a cluster's objects and names to an archive, and returns it encoded.
func Export(ctx context.Context, c client.Client, d discovery.ServerResourcesInterface, archive Archive) ([]byte, error) {
	lists, err := d.ServerPreferredResources()
	if err != nil && !discovery.IsGroupDiscoveryFailedError(err) { // an aggregated API that is down keeps its own objects
		return nil, fmt.Errorf("list the kinds of the site's API: %w", err)
	}
	names, used := &guest.Map{}, map[string]bool{}
	var definitions []*unstructured.Unstructured
	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "create"}}, lists) {
		for _, resource := range list.APIResources {
			gvk := schema.FromAPIVersionAndKind(list.GroupVersion, resource.Kind)
			if transient(gvk.GroupKind()) {
				continue
			}
			err := eachObject(ctx, c, gvk, func(o *unstructured.Unstructured) {
				if gvk.Group == "" && (gvk.Kind == "Service" || gvk.Kind == "Namespace") {
					names.Learn(o.Object)
				}
				if exported(o) {
					archive.Objects, used[resource.Name+"."+gvk.Group] = append(archive.Objects, cleaned(o)), true
				} else if gvk.Kind == "CustomResourceDefinition" && o.GetLabels()[labelApp] != "" {
					definitions = append(definitions, o)
				}
			})
			if err != nil {
				return nil, fmt.Errorf("list %s: %w", resource.Name, err)
			}
		}
	}
	for _, o := range definitions { // objects come back before the app that defines their kind
		if used[o.GetName()] {
			archive.Objects = append(archive.Objects, cleaned(o))
		}
	}
	archive.Names = slices.Sorted(maps.Keys(names.Names))
	return archiveFormat.Marshal(archive)
}

// eachObject reads from the API server's cache. A consistent read waits for the datastore, once for each of many kinds.
func eachObject(ctx context.Context, c client.Client, gvk schema.GroupVersionKind, do func(*unstructured.Unstructured)) error {
	var list unstructured.UnstructuredList
	list.SetGroupVersionKind(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
	if err := c.List(ctx, &list, &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: "0"}}); err != nil {
		return client.IgnoreNotFound(err)
	}
	for i := range list.Items {
		do(&list.Items[i])
	}
	return nil
}

func field(o *unstructured.Unstructured, path ...string) string {
	text, _, _ := unstructured.NestedString(o.Object, path...)
	return text
}

func is(o *unstructured.Unstructured, kind string) bool {
	return o.GetKind() == kind && o.GetAPIVersion() == "v1"
}

func isGenerated(o *unstructured.Unstructured) bool {
	return is(o, "Secret") && field(o, "type") == generatedType
}

func isIngressCA(o *unstructured.Unstructured) bool {
	return is(o, "Secret") && o.GetName() == ingressCA && strings.HasPrefix(o.GetNamespace(), metav1.NamespaceSystem)
}

// exported decides whether an object goes into the archive.
func exported(o *unstructured.Unstructured) bool {
	namespace, name := o.GetNamespace(), o.GetName()
	switch {
	case o.GetDeletionTimestamp() != nil:
		return false
	case is(o, "Namespace"):
		return !guest.System(name)
	case is(o, "PersistentVolumeClaim"), isGenerated(o):
		return true
	case o.GetKind() == "StorageClass" && field(o, "provisioner") == volumeapi.DriverName:
		return name != volumeapi.ClassName && name != volumeapi.AutomaticClass
	case o.GetLabels()[labelApp] != "":
		return false
	case is(o, "ResourceQuota") && name == StopQuota, o.GetKind() == "NetworkPolicy" && name == isolationPolicy:
		return false
	case isIngressCA(o), is(o, "Secret") && namespace == guest.IngressNamespace: // the tills trust that CA
		return true
	case o.GetKind() == "RoleBinding" && strings.HasPrefix(name, "atoll:reach:"): // each site decides whom the hub may let in
		return false
	case namespace == "", guest.System(namespace), is(o, "Endpoints"), o.GetKind() == "EndpointSlice":
		return madeByHand(o)
	case is(o, "Secret"): // an operator would generate another password than the one in the volume
		return true
	case is(o, "ConfigMap") && name == "kube-root-ca.crt", is(o, "Service") && namespace == metav1.NamespaceDefault && name == "kubernetes":
		return false
	case is(o, "ServiceAccount") && name == "default":
		return madeByHand(o)
	}
	return metav1.GetControllerOf(o) == nil
}

// madeByHand reports whether a tool that people use has written to an object, or a restore on their behalf.
func madeByHand(o *unstructured.Unstructured) bool {
	return metav1.GetControllerOf(o) == nil && slices.ContainsFunc(o.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool {
		return strings.HasPrefix(e.Manager, "kubectl") || slices.Contains([]string{"helm", "k9s", fieldManager}, e.Manager)
	})
}

// cleaned returns an object without what one cluster has given it.
func cleaned(o *unstructured.Unstructured) wire.Manifest {
	name, namespace, labels, annotations := o.GetName(), o.GetNamespace(), o.GetLabels(), o.GetAnnotations()
	delete(o.Object, "status")
	delete(o.Object, "metadata")
	drop := func(names ...string) {
		for _, name := range names {
			unstructured.RemoveNestedField(o.Object, "spec", name)
		}
	}
	switch {
	case is(o, "Namespace"):
		delete(o.Object, "spec")
		if delete(labels, corev1.LabelMetadataName); labels[labelApp] != "" {
			owner := labels[api.LabelTeam]
			if labels, annotations = nil, nil; owner != "" { // a team's workloads from outside Git return before its guard
				labels = team.NamespaceLabels(owner)
				delete(labels, api.LabelTeam) // a guest's team has another name
			}
		}
	case is(o, "Service") && field(o, "spec", "clusterIP") != corev1.ClusterIPNone:
		drop("clusterIP", "clusterIPs", "ipFamilies", "healthCheckNodePort")
	case is(o, "Secret") && field(o, "type") == string(corev1.SecretTypeServiceAccountToken):
		delete(o.Object, "data")
		delete(annotations, corev1.ServiceAccountUIDKey)
	case is(o, "PersistentVolumeClaim"):
		drop("volumeName", "dataSource", "dataSourceRef", "selector")
		maps.DeleteFunc(annotations, func(key, _ string) bool { return !travelsWithClaim(key) })
	}
	delete(annotations, "deployment.kubernetes.io/revision")
	o.SetName(name)
	o.SetNamespace(namespace)
	o.SetLabels(labels)
	o.SetAnnotations(annotations)
	return o.Object
}

// travelsWithClaim is false for the annotations that bind a claim, or name the source of its content.
func travelsWithClaim(annotation string) bool {
	domain, _, _ := strings.Cut(annotation, "/")
	ours := strings.HasSuffix(domain, "atoll.dev") && (domain != "fleet.atoll.dev" || strings.HasPrefix(annotation, annotationRecovery))
	return (!ours && !strings.HasSuffix(domain, "kubernetes.io")) || annotation == "atoll.dev/migrated-from"
}
