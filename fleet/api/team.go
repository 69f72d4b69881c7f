package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// LabelTeam names the team of an App, a Rollout or a Release. The platform's own have no such label.
const LabelTeam = GroupName + "/team"

// Team shows what fleet.yaml gives to a team. The hub writes it with every release; editing it changes nothing at sites.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:printcolumn:name="Namespaces",type=string,JSONPath=`.spec.namespaces`
// +kubebuilder:printcolumn:name="Sites",type=string,JSONPath=`.spec.sites`
// +kubebuilder:printcolumn:name="Apps",type=string,JSONPath=`.status.apps`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Team struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is the team's entry in fleet.yaml.
	Spec TeamSpec `json:"spec"`
	// Status is what the newest release has of the team.
	Status TeamStatus `json:"status,omitempty"`
}

// TeamSpec bounds a team's apps.
type TeamSpec struct {
	// Namespaces belong to this team alone.
	Namespaces []string `json:"namespaces"`
	// Sites is a label selector, as kubectl takes it, of the sites where the team's apps may run. Empty: all sites.
	Sites string `json:"sites,omitempty"`
	// Quota is the ResourceQuota of each of the namespaces.
	Quota map[string]string `json:"quota,omitempty"`
	// Hosts are the names that the team's Ingresses and routes may serve. *.example.com allows every name below it.
	Hosts []string `json:"hosts,omitempty"`
	// Ports are those that the team's Services may publish on the LAN.
	Ports []int32 `json:"ports,omitempty"`
	// LAN lists what the team's pods may reach on private networks and the nodes: an address, a subnet or any, with an optional :PORT.
	LAN []string `json:"lan,omitempty"`
	// Variables are those of sites and groups that the team's apps may read.
	Variables []string `json:"variables,omitempty"`
	// Kinds are the namespaced custom kinds that the team may use, by the names of their CustomResourceDefinitions.
	Kinds []string `json:"kinds,omitempty"`
}

// TeamStatus is what the newest release has of a team.
type TeamStatus struct {
	// Apps are the names of the team's apps.
	Apps []string `json:"apps,omitempty"`
}

// TeamList is a list of teams.
// +kubebuilder:object:root=true
type TeamList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Team `json:"items"`
}

// TeamGrant gives users a role for one team's repository, apps and namespaces. It is not a field of Grant, because a
// hub that did not know the field would read the grant as one for all apps.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:printcolumn:name="Team",type=string,JSONPath=`.spec.team`
// +kubebuilder:printcolumn:name="Role",type=string,JSONPath=`.spec.role`
// +kubebuilder:printcolumn:name="Subjects",type=string,JSONPath=`.spec.subjects[*].name`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type TeamGrant struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec names the users, the team and the role.
	Spec TeamGrantSpec `json:"spec"`
}

// TeamGrantSpec names the users, the team and the role.
type TeamGrantSpec struct {
	// Subjects are users and groups as the hub names them.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	Subjects []Subject `json:"subjects"`
	// Team is a name under teams in fleet.yaml.
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:MaxLength=40
	Team string `json:"team"`
	// Role is viewer (look and clone) or operator (also push, steer the team's rollouts and operate its pods).
	// +kubebuilder:validation:Enum=viewer;operator
	Role string `json:"role"`
}

// TeamGrantList is a list of team grants.
// +kubebuilder:object:root=true
type TeamGrantList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []TeamGrant `json:"items"`
}

// SourceCommit is one repository's commit in a release.
type SourceCommit struct {
	// Source is fleet, or the name of a team.
	Source string `json:"source"`
	// Commit is the hash in that repository.
	Commit string `json:"commit"`
}
