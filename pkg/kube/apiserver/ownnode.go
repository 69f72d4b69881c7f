package apiserver

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/apis/discovery"

	"github.com/atollhq/atoll/pkg/security/pki"
)

const (
	heldBy   = "atoll.dev/node"                     // annotation of a local volume, see package storage
	placedOn = "volume.kubernetes.io/selected-node" // annotation of the scheduler on a claim
	dnsSlice = "kube-dns-"                          // and the name of the node
)

// ownNode is for the parts of a node beside its kubelet what upstream's NodeRestriction is for kubelets. RBAC gives them the kinds of objects; here they are
// held to those of their own node, so that a stolen one changes no other. It is no policy object: it is in force from the first request, at no cost to the
// start, and nobody can delete it.
type ownNode struct {
	isOut   IsOut
	secrets corev1client.SecretsGetter
}

// IsOut tells whether a node was put out of the site.
type IsOut func(ctx context.Context, secrets corev1client.SecretsGetter, node string) (bool, error)

// Handles implements admission.Interface.
func (ownNode) Handles(admission.Operation) bool { return true }

// Validate implements admission.ValidationInterface.
func (o ownNode) Validate(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	who := a.GetUserInfo()
	if who != nil && slices.Contains(who.GetGroups(), user.NodesGroup) {
		return o.comeBack(ctx, a)
	}
	if who == nil || !slices.Contains(who.GetGroups(), pki.GroupAgents) {
		return nil
	}
	node := strings.TrimPrefix(a.GetUserInfo().GetName(), pki.UserAgentPrefix)
	if !ofNode(node, a) {
		return admission.NewForbidden(a, errors.New("an agent changes what belongs to its own node, and nothing else"))
	}
	return nil
}

// comeBack keeps out a kubelet that was put out: its certificate is good for months, and with a node object it would be given pods and their Secrets.
func (o ownNode) comeBack(ctx context.Context, a admission.Attributes) error {
	if o.isOut == nil || a.GetOperation() != admission.Create || a.GetResource().Resource != "nodes" || a.GetSubresource() != "" {
		return nil
	}
	out, err := o.isOut(ctx, o.secrets, strings.TrimPrefix(a.GetUserInfo().GetName(), "system:node:"))
	if err != nil {
		return err
	}
	if out {
		return admission.NewForbidden(a, errors.New("this node was deleted by hand: it has to join again with a token"))
	}
	return nil
}

func ofNode(node string, a admission.Attributes) bool {
	before, after := a.GetOldObject(), a.GetObject()
	switch a.GetResource().Resource {
	case "nodes": // with its labels it would choose which pods come to it
		return a.GetName() == node && a.GetOperation() == admission.Update && maps.Equal(labelsOf(before), labelsOf(after))
	case "persistentvolumes":
		if pv, ok := after.(*core.PersistentVolume); ok && (pv.Spec.Local == nil || pv.Annotations[heldBy] != node) {
			return false
		}
		pv, ok := before.(*core.PersistentVolume)
		return !ok || pv.Annotations[heldBy] == node
	case "persistentvolumeclaims": // sent back to the scheduler when there is no room
		old, _ := before.(*core.PersistentVolumeClaim)
		claim, _ := after.(*core.PersistentVolumeClaim)
		return old != nil && claim != nil && old.Annotations[placedOn] == node && equality.Semantic.DeepEqual(old.Spec, claim.Spec)
	case "endpointslices":
		slice, ok := after.(*discovery.EndpointSlice)
		return ok && slice.Name == dnsSlice+node && slice.Namespace == metav1.NamespaceSystem && slice.Labels[discoveryv1.LabelServiceName] == "kube-dns" &&
			!slices.ContainsFunc(slice.Endpoints, func(e discovery.Endpoint) bool { return e.NodeName == nil || *e.NodeName != node })
	case "events":
		return true
	}
	return false
}

func labelsOf(o runtime.Object) map[string]string {
	m, err := meta.Accessor(o)
	if err != nil {
		return nil
	}
	return m.GetLabels()
}
