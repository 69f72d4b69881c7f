// Package expendable decides which claims hold data that a backup must have. The verdict, the site's report and the
// restore all ask here, so that they agree.
package expendable

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	appsclient "k8s.io/client-go/kubernetes/typed/apps/v1"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/utils/ptr"
)

// Annotation with the value "accepted" says that the data of a claim, or of a workload's claims, may be lost.
const Annotation = "fleet.atoll.dev/local-data"

// Marked reports whether an object has the Annotation.
func Marked(o metav1.Object) bool { return o.GetAnnotations()[Annotation] == "accepted" }

// Claims are a cluster's claims as NAMESPACE/NAME, in order.
type Claims struct {
	Needed     []string
	Expendable []string // declared so, without a volume, or made for the life of one pod
}

// Reader reads from the API server's cache, which also answers without quorum.
type Reader struct {
	Core coreclient.PersistentVolumeClaimsGetter
	Apps appsclient.AppsV1Interface
}

func cached() metav1.ListOptions { return metav1.ListOptions{ResourceVersion: "0"} }

// Read takes one request at a site without data.
func (r Reader) Read(ctx context.Context) (Claims, error) {
	claims, err := r.Core.PersistentVolumeClaims("").List(ctx, cached())
	if err != nil {
		return Claims{}, fmt.Errorf("list the claims: %w", err)
	}
	var users []workload
	if slices.ContainsFunc(claims.Items, mayHoldData) {
		if users, err = r.workloads(ctx); err != nil {
			return Claims{}, fmt.Errorf("list the workloads: %w", err)
		}
	}
	return classify(claims.Items, users), nil
}

func mayHoldData(claim corev1.PersistentVolumeClaim) bool {
	return claim.Spec.VolumeName != "" && claim.DeletionTimestamp == nil && !ephemeral(&claim) && !Marked(&claim)
}

// ephemeral is also true while a StatefulSet scales down and makes a pod the owner: Kubernetes then deletes the claim.
func ephemeral(claim *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOf(claim)
	return owner != nil && owner.Kind == "Pod"
}

// accepted reports whether a claim is marked, or every workload that uses it.
func accepted(claim *corev1.PersistentVolumeClaim, workloads []workload) bool {
	var marked, unmarked bool
	for _, w := range workloads {
		if w.uses(claim) {
			marked, unmarked = marked || Marked(w.meta), unmarked || !Marked(w.meta)
		}
	}
	return Marked(claim) || (marked && !unmarked)
}

func classify(claims []corev1.PersistentVolumeClaim, workloads []workload) (sorted Claims) {
	for _, claim := range claims {
		if name := claim.Namespace + "/" + claim.Name; mayHoldData(claim) && !accepted(&claim, workloads) {
			sorted.Needed = append(sorted.Needed, name)
		} else {
			sorted.Expendable = append(sorted.Expendable, name)
		}
	}
	slices.Sort(sorted.Needed)
	slices.Sort(sorted.Expendable)
	return sorted
}

type workload struct {
	meta      *metav1.ObjectMeta
	volumes   []corev1.Volume
	templates []corev1.PersistentVolumeClaim
	replicas  int32 // of a StatefulSet
}

func (w workload) uses(claim *corev1.PersistentVolumeClaim) bool {
	mounts := func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim.Name
	}
	makes := func(template corev1.PersistentVolumeClaim) bool {
		ordinal, ok := strings.CutPrefix(claim.Name, template.Name+"-"+w.meta.Name+"-")
		_, err := strconv.ParseUint(ordinal, 10, 32)
		return ok && err == nil
	}
	return w.meta.Namespace == claim.Namespace && (slices.ContainsFunc(w.volumes, mounts) || slices.ContainsFunc(w.templates, makes))
}

func (r Reader) workloads(ctx context.Context) (all []workload, err error) {
	deployments, err := r.Apps.Deployments("").List(ctx, cached())
	if err != nil {
		return nil, err
	}
	for _, o := range deployments.Items {
		all = append(all, workload{meta: &o.ObjectMeta, volumes: o.Spec.Template.Spec.Volumes})
	}
	statefulSets, err := r.Apps.StatefulSets("").List(ctx, cached())
	if err != nil {
		return nil, err
	}
	for _, o := range statefulSets.Items {
		all = append(all, workload{&o.ObjectMeta, o.Spec.Template.Spec.Volumes, o.Spec.VolumeClaimTemplates, ptr.Deref(o.Spec.Replicas, 1)})
	}
	return all, nil
}
