package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Grant gives people a role at some sites: in the API and the dashboard of the hub, and on the sites themselves. Who has a grant is bound by
// what grants say; who has none is judged by RBAC alone.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:printcolumn:name="Role",type=string,JSONPath=`.spec.role`
// +kubebuilder:printcolumn:name="Subjects",type=string,JSONPath=`.spec.subjects[*].name`
// +kubebuilder:printcolumn:name="Sites",type=string,JSONPath=`.spec.selector`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Grant struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec says who may what where.
	Spec GrantSpec `json:"spec"`
}

// GrantSpec says who may what where.
// +kubebuilder:validation:XValidation:rule="!has(self.sessions) || self.role == 'admin' || !('shell' in self.sessions)",message="shell needs the role admin"
// +kubebuilder:validation:XValidation:rule="!has(self.sessions) || self.role != 'viewer' || self.sessions.all(s, s in ['replay', 'restore'])",message="tunnel and reboot need the role operator or admin"
// +kubebuilder:validation:XValidation:rule="!has(self.sessions) || self.role == 'admin' || !('recover' in self.sessions)",message="recover needs the role admin"
type GrantSpec struct {
	// Subjects are users and groups as the hub names them.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	Subjects []Subject `json:"subjects"`
	// Role is viewer (look), operator (look, change sites, steer rollouts) or admin (all of it, and make and remove sites).
	// +kubebuilder:validation:Enum=viewer;operator;admin
	Role string `json:"role"`
	// Selector chooses sites by their labels; every site when it is absent.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Sessions are further rights at those sites, which no role includes: shell, tunnel, reboot, recover, restore, and replay of other users' shells.
	// +kubebuilder:validation:MaxItems=6
	// +kubebuilder:validation:items:Enum=shell;tunnel;reboot;recover;restore;replay
	// +listType=set
	Sessions []string `json:"sessions,omitempty"`
}

// Subject is a user or a group.
type Subject struct {
	// Kind is User or Group.
	// +kubebuilder:validation:Enum=User;Group
	Kind string `json:"kind"`
	// Name of the user or group.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// GrantList is a list of grants.
// +kubebuilder:object:root=true
type GrantList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Grant `json:"items"`
}
