package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Rollout is a change of some apps on its way to sites, in waves. The hub makes one for each release, and further ones for changed apps that have a strategy of
// their own; people steer it by changing hold, promote and undo, with a reason.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet,shortName=ro
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Release",type=string,JSONPath=`.spec.release`
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Wave",type=integer,JSONPath=`.status.wave`
// +kubebuilder:printcolumn:name="Sites",type=integer,JSONPath=`.status.totals.sites`
// +kubebuilder:printcolumn:name="Healthy",type=integer,JSONPath=`.status.totals.healthy`
// +kubebuilder:printcolumn:name="Failed",type=integer,JSONPath=`.status.failures`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Rollout struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is the plan, and how people steer it.
	Spec RolloutSpec `json:"spec"`
	// Status tells how far it is.
	Status RolloutStatus `json:"status,omitempty"`
}

// RolloutSpec says how a release reaches its sites.
type RolloutSpec struct {
	// Release that is rolled out.
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="a rollout is of one release; make another for another"
	// +kubebuilder:validation:MaxLength=253
	Release string `json:"release"`
	// Apps that this rollout changes. Without apps, it only gives sites the release's name.
	// +kubebuilder:validation:MaxItems=2000
	Apps []string `json:"apps,omitempty"`
	// Waves in order. Sites that no wave takes are the last one. Without waves every site gets the release at once.
	// +kubebuilder:validation:MaxItems=64
	Waves []Wave `json:"waves,omitempty"`
	// AtOnce bounds how many sites change at a time in waves that do not say; 0 is no bound.
	// +kubebuilder:validation:Minimum=0
	AtOnce int `json:"atOnce,omitempty"`
	// Canaries is how many connected sites must be healthy with the release before the others get it. The hub sets it
	// in a large fleet without waves.
	// +kubebuilder:validation:Minimum=0
	Canaries int `json:"canaries,omitempty"`
	// Halt stops the rollout when too much goes wrong.
	Halt HaltRule `json:"halt,omitempty"`
	// ProgressDeadline is how long a site may take to become healthy.
	ProgressDeadline *metav1.Duration `json:"progressDeadline,omitempty"`
	// IgnoreVerdict is set for planned downtime: a site that cannot trade has not failed by that.
	IgnoreVerdict bool `json:"ignoreVerdict,omitempty"`
	// Hold keeps the release from every site that has not activated it. The hub sets it when it halts a rollout; taking it away resumes.
	Hold bool `json:"hold,omitempty"`
	// Promote is how many waves a person has let pass, whatever they wait for.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=65
	Promote int `json:"promote,omitempty"`
	// Undo is the release that all sites of this rollout go back to, at once.
	// +kubebuilder:validation:MaxLength=253
	Undo string `json:"undo,omitempty"`
	// Override lets sites activate the release outside their windows, in freezes, and despite their own holds. Waves
	// still apply. Setting it takes the admin role and a reason.
	Override bool `json:"override,omitempty"`
	// Retries asks sites that have rolled the release back to try once more. A key is a site, or "*" for all such
	// sites. Any new value is a request, and the hub replaces that value with its own time. A hold, a new halt or an
	// undo removes the requests.
	// +kubebuilder:validation:MaxProperties=5001
	Retries map[string]metav1.Time `json:"retries,omitempty"`
	// Reason is why somebody changed hold, promote or undo last.
	// +kubebuilder:validation:MaxLength=1024
	Reason string `json:"reason,omitempty"`
}

// Wave is a step of a rollout. It takes sites by cohort or selector, all of them or a part; of those that no wave before has taken.
// +kubebuilder:validation:XValidation:rule="!(has(self.cohort) && has(self.selector))",message="a wave is a cohort or a selector, not both"
// +kubebuilder:validation:XValidation:rule="!(has(self.percent) && self.percent > 0 && has(self.count) && self.count > 0)",message="a wave has a count or a percentage, not both"
type Wave struct {
	// Name of the wave, for people.
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name,omitempty"`
	// Cohort names the sites of this wave.
	// +kubebuilder:validation:MaxLength=63
	Cohort string `json:"cohort,omitempty"`
	// Selector chooses the sites of this wave by their labels.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Percent of the sites that cohort or selector choose; without either, of all sites of the rollout, those of the waves before counted.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=100
	Percent int `json:"percent,omitempty"`
	// Count of sites.
	// +kubebuilder:validation:Minimum=0
	Count int `json:"count,omitempty"`
	// AtOnce bounds how many sites change at a time; 0 is that of the rollout.
	// +kubebuilder:validation:Minimum=0
	AtOnce int `json:"atOnce,omitempty"`
	// Bake is how long the wave's sites must be well before the next wave.
	Bake *metav1.Duration `json:"bake,omitempty"`
	// Approval keeps the next wave waiting for a person.
	Approval bool `json:"approval,omitempty"`
}

// HaltRule is judged on sites that answered; those that cannot be reached never stop a rollout. Zero values never halt.
type HaltRule struct {
	// FailedPercent of the sites that answered, of a wave or of the rollout.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=100
	FailedPercent int `json:"failedPercent,omitempty"`
	// Failures of the whole rollout.
	// +kubebuilder:validation:Minimum=0
	Failures int `json:"failures,omitempty"`
	// MinSites that must have answered before the percentage counts. At the end of a wave it counts whatever their number.
	// +kubebuilder:validation:Minimum=0
	MinSites int `json:"minSites,omitempty"`
}

// States of a rollout.
const (
	RolloutWaiting          = "Waiting"          // for sites of the wave, of which none can be reached, or for an earlier rollout
	RolloutRunning          = "Running"          // sites change
	RolloutBaking           = "Baking"           // the wave is through, time passes
	RolloutAwaitingApproval = "AwaitingApproval" // of a person, for the next wave
	RolloutHeld             = "Held"             // by a person
	RolloutHalted           = "Halted"           // by the halt rule
	RolloutDone             = "Done"             // the release is approved: sites that come later get it
	RolloutSuperseded       = "Superseded"       // by newer changes of all its apps
	RolloutUndone           = "Undone"           // sites went back
)

// RolloutStatus tells how far a rollout is.
type RolloutStatus struct {
	// State is Waiting, Running, Baking, AwaitingApproval, Held, Halted, Done, Superseded or Undone.
	State string `json:"state,omitempty"`
	// Message says in a sentence why it is in this state.
	Message string `json:"message,omitempty"`
	// Since is when the state began.
	Since *metav1.Time `json:"since,omitempty"`
	// By is who steered it last.
	By string `json:"by,omitempty"`
	// Previous is the release that was approved before.
	Previous string `json:"previous,omitempty"`
	// UndoTarget is the release to which an undo should go: the newest one approved before that did not fail everywhere.
	UndoTarget string `json:"undoTarget,omitempty"`
	// UndoNote names the releases that UndoTarget skips, or warns if all earlier ones failed.
	UndoNote string `json:"undoNote,omitempty"`
	// PeakHealthy is the largest number of sites that were healthy at one time with what this rollout changes.
	PeakHealthy int `json:"peakHealthy,omitempty"`
	// Replaced names, for each app that has changed again, the rollout that took the app over.
	Replaced map[string]string `json:"replaced,omitempty"`
	// FailedApps are the apps that a halt is about. The halt ends when all of them are replaced.
	FailedApps []string `json:"failedApps,omitempty"`
	// Restarted is the last release that edited the waves, after which the rollout began again.
	Restarted string `json:"restarted,omitempty"`
	// Retry says how far the sites in spec.retries are.
	Retry string `json:"retry,omitempty"`
	// Wave is the index of the wave that goes on, from 0.
	// +optional
	Wave int `json:"wave"`
	// Waves tell how far each wave is, in order.
	Waves []WaveStatus `json:"waves,omitempty"`
	// Later are sites that were not there when the rollout began, or had nothing to change.
	// +optional
	Later SiteCounts `json:"later"`
	// Totals are those sites and the ones of all waves.
	// +optional
	Totals SiteCounts `json:"totals"`
	// HaltAt is the number of failures that would halt the rollout now; 0 is none.
	// +optional
	HaltAt int `json:"haltAt"`
	// Failures is how many there are.
	// +optional
	Failures int `json:"failures"`
	// Forgiven failures were there when a person resumed; they do not halt again.
	// +optional
	Forgiven int `json:"forgiven"`
}

// SiteCounts counts the sites of a wave or a rollout by how far they are. Each is in one of the numbers after Sites.
type SiteCounts struct {
	// Sites is how many there are in all.
	// +optional
	Sites int `json:"sites"`
	// Waiting can be reached and have not been told.
	// +optional
	Waiting int `json:"waiting"`
	// Changing have been told and are not settled.
	// +optional
	Changing int `json:"changing"`
	// Healthy run the release and are well.
	// +optional
	Healthy int `json:"healthy"`
	// RolledBack have gone back by themselves.
	// +optional
	RolledBack int `json:"rolledBack"`
	// Failed run the release and are not well with it.
	// +optional
	Failed int `json:"failed"`
	// Unreachable are away and not known to have settled.
	// +optional
	Unreachable int `json:"unreachable"`
	// Staging are downloading the release while the previous one runs.
	// +optional
	Staging int `json:"staging"`
	// Staged have the release on their nodes and wait for their window or their turn.
	// +optional
	Staged int `json:"staged"`
	// Postponed are not waited for: they are on hold, have missed their window, or have none within a week.
	// +optional
	Postponed int `json:"postponed"`
}

// WaveStatus tells how far a wave is.
type WaveStatus struct {
	// Name of the wave.
	Name       string `json:"name,omitempty"`
	SiteCounts `json:",inline"`
	// StartedAt is when its first site was assigned the release.
	StartedAt *metav1.Time `json:"startedAt,omitempty"`
	// BakeUntil is when its bake time ends.
	BakeUntil *metav1.Time `json:"bakeUntil,omitempty"`
	// EndedAt is when the wave passed.
	EndedAt *metav1.Time `json:"endedAt,omitempty"`
	// Forgiven failures were there when a person resumed.
	// +optional
	Forgiven int `json:"forgiven,omitempty"`
}

// RolloutList is a list of rollouts.
// +kubebuilder:object:root=true
type RolloutList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Rollout `json:"items"`
}

// Cohort is a named group of sites, for targets, overlays and waves. A change takes effect with the next release.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Percent",type=integer,JSONPath=`.spec.percent`
// +kubebuilder:printcolumn:name="Sites",type=integer,JSONPath=`.status.sites`
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
type Cohort struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec chooses the sites.
	Spec CohortSpec `json:"spec"`
	// Status counts them.
	Status CohortStatus `json:"status,omitempty"`
}

// CohortSpec chooses the sites of a cohort.
type CohortSpec struct {
	// Selector chooses sites by their labels.
	// +kubebuilder:validation:XValidation:rule="!has(self.matchExpressions) || self.matchExpressions.all(e, has(e.values) && size(e.values) > 0 ? e.operator == 'In' || e.operator == 'NotIn' : e.operator == 'Exists' || e.operator == 'DoesNotExist')",message="an operator is In or NotIn with values, or Exists or DoesNotExist without"
	Selector metav1.LabelSelector `json:"selector,omitempty"`
	// Percent takes a part of the chosen sites, always the same ones.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=100
	Percent int `json:"percent,omitempty"`
}

// CohortStatus counts.
type CohortStatus struct {
	// Sites is how many are in the cohort.
	// +optional
	Sites int `json:"sites"`
	// State is Released, Pending or Invalid.
	State string `json:"state,omitempty"`
	// Message says why it is not released.
	Message string `json:"message,omitempty"`
}

// CohortList is a list of cohorts.
// +kubebuilder:object:root=true
type CohortList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Cohort `json:"items"`
}

// LabelDeclared marks a Window that the fleet repository declares. Only a push changes such a window.
const LabelDeclared = "fleet.atoll.dev/declared"

// The values of WindowSpec.Kind.
const (
	KindWindow = "Window"
	KindFreeze = "Freeze"
)

// Window says when sites may change, in their own time; or, as a freeze, when they may not.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:printcolumn:name="Kind",type=string,JSONPath=`.spec.kind`
// +kubebuilder:printcolumn:name="Days",type=string,JSONPath=`.spec.days`
// +kubebuilder:printcolumn:name="From",type=string,JSONPath=`.spec.from`
// +kubebuilder:printcolumn:name="To",type=string,JSONPath=`.spec.to`
// +kubebuilder:printcolumn:name="First day",type=string,JSONPath=`.spec.firstDay`
// +kubebuilder:printcolumn:name="Last day",type=string,JSONPath=`.spec.lastDay`
// +kubebuilder:printcolumn:name="Sites",type=string,JSONPath=`.spec.selector`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Window struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is the rule.
	Spec WindowSpec `json:"spec"`
}

// WindowSpec is a rule in the local time of each site.
// +kubebuilder:validation:XValidation:rule="self.kind != 'Window' || (has(self.from) && has(self.to))",message="a window needs from and to"
type WindowSpec struct {
	// Kind is Window, when sites may change, or Freeze, when they may not.
	// +kubebuilder:validation:Enum=Window;Freeze
	// +kubebuilder:default=Window
	Kind string `json:"kind"`
	// Selector chooses the sites that it is for; all when it is absent.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Days of the week on which the window opens; every day when empty.
	// +kubebuilder:validation:MaxItems=7
	// +kubebuilder:validation:items:Enum=Mon;Tue;Wed;Thu;Fri;Sat;Sun
	Days []string `json:"days,omitempty"`
	// From is when it begins, HH:MM in the site's time. A window may pass midnight.
	// +kubebuilder:validation:Pattern=`^([01][0-9]|2[0-3]):[0-5][0-9]$`
	From string `json:"from,omitempty"`
	// To is when it ends, HH:MM in the site's time.
	// +kubebuilder:validation:Pattern=`^([01][0-9]|2[0-3]):[0-5][0-9]$`
	To string `json:"to,omitempty"`
	// FirstDay is the first date for which the rule holds, YYYY-MM-DD, in the site's time.
	// +kubebuilder:validation:Pattern=`^[0-9]{4}-[0-9]{2}-[0-9]{2}$`
	FirstDay string `json:"firstDay,omitempty"`
	// LastDay is the last date, YYYY-MM-DD, in the site's time.
	// +kubebuilder:validation:Pattern=`^[0-9]{4}-[0-9]{2}-[0-9]{2}$`
	LastDay string `json:"lastDay,omitempty"`
	// ApprovalTTL is how long after its last contact with the hub a selected site may still activate a staged release.
	// The shortest among a site's rules applies; without any, it is 168h.
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1m') && duration(self) <= duration('2160h')",message="approvalTTL is a time from 1m to 2160h"
	ApprovalTTL *metav1.Duration `json:"approvalTTL,omitempty"`
	// Apps limits the rule to these apps. A team's app is written `TEAM/APP`, and all of a team's apps `TEAM/*`.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=50
	Apps []string `json:"apps,omitempty"`
	// ExceptApps exempts these apps from the rule. The names are written as in Apps.
	// +kubebuilder:validation:MaxItems=50
	ExceptApps []string `json:"exceptApps,omitempty"`
}

// WindowList is a list of windows.
// +kubebuilder:object:root=true
type WindowList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Window `json:"items"`
}
