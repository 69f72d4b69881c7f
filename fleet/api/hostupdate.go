package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// HostUpdate updates the operating system of sites, in waves and one node of a site at a time. Each node runs its own
// host-update-command, and reboots if the system asks for a reboot. Deleting the object cancels the update.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.rollout.state`
// +kubebuilder:printcolumn:name="Sites",type=integer,JSONPath=`.status.rollout.totals.sites`
// +kubebuilder:printcolumn:name="Updated",type=integer,JSONPath=`.status.rollout.totals.healthy`
// +kubebuilder:printcolumn:name="Failed",type=integer,JSONPath=`.status.rollout.failures`
// +kubebuilder:printcolumn:name="Skipped",type=integer,JSONPath=`.status.skipped`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.rollout.message`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type HostUpdate struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec selects the sites. Only hold, promote and reason can be changed later.
	Spec HostUpdateSpec `json:"spec"`
	// Status is the progress.
	Status HostUpdateStatus `json:"status,omitempty"`
}

// HostUpdateSpec says which sites are updated, and in which order.
// +kubebuilder:validation:XValidation:rule="has(self.site) != has(self.selector)",message="give either site or selector"
type HostUpdateSpec struct {
	// Site names one site.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Site string `json:"site,omitempty"`
	// Selector selects sites by the labels that they have when the update is created. An empty one selects all.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Reason is why the update was created, or last steered.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	Reason string `json:"reason"`
	// AllowDowntime includes sites with fewer than three servers, which are down while a server reboots.
	AllowDowntime bool `json:"allowDowntime,omitempty"`
	// Waves default to those of fleet.yaml, or else to one site, 10 percent, and the rest.
	// +kubebuilder:validation:MaxItems=64
	Waves []Wave `json:"waves,omitempty"`
	// AtOnce limits how many sites update at a time, in every wave.
	// +kubebuilder:validation:Minimum=0
	AtOnce int `json:"atOnce,omitempty"`
	// Halt defaults to the rule of fleet.yaml, or else to 10 percent of at least 10 sites.
	Halt *HaltRule `json:"halt,omitempty"`
	// Hold lets no site begin another command or reboot. The hub sets it when the update halts; clear it to resume.
	Hold bool `json:"hold,omitempty"`
	// Promote is how many waves a person has let pass.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=65
	Promote int `json:"promote,omitempty"`
}

// HostUpdateStatus is the progress of a host update.
type HostUpdateStatus struct {
	// Rollout is the state of the waves. A healthy site has been updated.
	Rollout RolloutStatus `json:"rollout,omitempty"`
	// Skipped counts the selected sites that are left out, and are not in the totals.
	// +optional
	Skipped int `json:"skipped"`
	// Sites lists up to 200 sites that are not updated: first the failed, then the updating and the skipped ones.
	Sites []HostUpdateSite `json:"sites,omitempty"`
}

// HostUpdateSite says why a site is not updated.
type HostUpdateSite struct {
	// Name of the site.
	Name string `json:"name"`
	// State is Failed, Updating, Skipped, Postponed, Paused or Waiting.
	State string `json:"state"`
	// Message gives the cause or the current step.
	Message string `json:"message,omitempty"`
}

// HostUpdateList is a list of host updates.
// +kubebuilder:object:root=true
type HostUpdateList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []HostUpdate `json:"items"`
}

// SiteHostUpdate is the last host update that was assigned to a site.
// +k8s:openapi-gen=true
type SiteHostUpdate struct {
	// Name of the HostUpdate.
	Name string `json:"name"`
	// ID is the UID of the HostUpdate.
	ID string `json:"id"`
	// AllowDowntime is that of the HostUpdate.
	AllowDowntime bool `json:"allowDowntime,omitempty"`
	// Withdrawn is set while the site must begin no further command or reboot.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// State is what the site has reported: Updating, Postponed, Paused, Updated or Failed.
	State string `json:"state,omitempty"`
	// Message gives the current step, or the result.
	Message string `json:"message,omitempty"`
	// Since is the time of the assignment, or of the last progress.
	Since *metav1.Time `json:"since,omitempty"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteHostUpdate) OpenAPIModelName() string { return modelPrefix + "SiteHostUpdate" }
