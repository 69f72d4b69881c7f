// Package guarded names the kinds of Kubernetes objects that hold data or other objects. Neither a release nor a
// node's manifests delete one without an order.
//
// It imports only the standard library, because the fleet's wire types use it.
package guarded

import "slices"

// Object names an object of Kubernetes.
type Object struct{ Group, Kind, Namespace, Name string }

const snapshotGroup = "snapshot.storage.k8s.io"

// Kinds lists the guarded kinds, as objects without a name.
func Kinds() []Object {
	return []Object{
		{Kind: "Namespace"}, {Group: "apiextensions.k8s.io", Kind: "CustomResourceDefinition"},
		{Kind: "PersistentVolumeClaim"}, {Kind: "PersistentVolume"}, {Group: "apps", Kind: "StatefulSet"},
		{Group: snapshotGroup, Kind: "VolumeSnapshot"}, {Group: snapshotGroup, Kind: "VolumeSnapshotContent"},
	}
}

// IsGuarded reports whether o is of one of Kinds.
func (o Object) IsGuarded() bool {
	return slices.Contains(Kinds(), Object{Group: o.Group, Kind: o.Kind})
}

// IsSnapshot reports whether o is a VolumeSnapshot or its content.
func (o Object) IsSnapshot() bool { return o.Group == snapshotGroup && o.IsGuarded() }

// String returns the form that guards.allowDelete takes.
func (o Object) String() string {
	if o.Namespace == "" {
		return o.Kind + "/" + o.Name
	}
	return o.Kind + "/" + o.Namespace + "/" + o.Name
}
