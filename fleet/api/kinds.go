package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Source is where manifests come from: a repository that the hub hosts, or one that it pulls.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="URL",type=string,JSONPath=`.spec.url`
// +kubebuilder:printcolumn:name="Branch",type=string,JSONPath=`.spec.branch`
// +kubebuilder:printcolumn:name="Commit",type=string,JSONPath=`.status.commit`
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
type Source struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is where the source is, and how it is read.
	Spec SourceSpec `json:"spec"`
	// Status is what it gave last.
	Status SourceStatus `json:"status,omitempty"`
}

// SourceSpec describes a source.
// +kubebuilder:validation:XValidation:rule="self.type != 'Archive' || (has(self.checksum) && size(self.checksum) > 0)",message="an archive needs a checksum"
// +kubebuilder:validation:XValidation:rule="self.type == 'Hosted' || (has(self.url) && size(self.url) > 0)",message="a source that is pulled needs a url"
// +kubebuilder:validation:XValidation:rule="self.type != 'Hosted' || !has(self.url) || size(self.url) == 0",message="a hosted source has no url: it is pushed to"
// +kubebuilder:validation:XValidation:rule="self.type != 'Archive' || !has(self.verify)",message="an archive has no commit signature: remove verify"
// +kubebuilder:validation:XValidation:rule="self.type == 'Git' || !has(self.commitStatus)",message="only a source of type Git has a host for commit statuses: remove commitStatus"
type SourceSpec struct {
	// Type is Hosted (pushed to the hub), Git (pulled) or Archive (fetched, with a checksum).
	// +kubebuilder:validation:Enum=Hosted;Git;Archive
	// +kubebuilder:default=Hosted
	Type string `json:"type"`
	// URL of a repository (https, ssh) or of an archive.
	// +kubebuilder:validation:MaxLength=2048
	URL string `json:"url,omitempty"`
	// Branch whose commits become releases.
	// +kubebuilder:default=main
	// +kubebuilder:validation:MaxLength=255
	Branch string `json:"branch,omitempty"`
	// Path is the directory of the repository that is the fleet; the root when empty.
	// +kubebuilder:validation:MaxLength=1024
	Path string `json:"path,omitempty"`
	// Interval between fetches; the hub adds jitter. A webhook makes the next one happen at once.
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s')",message="an interval is a time such as 90s or 5m"
	Interval *metav1.Duration `json:"interval,omitempty"`
	// Checksum of an archive, sha256:HEX.
	// +kubebuilder:validation:Pattern=`^$|^sha256:[0-9a-f]{64}$`
	Checksum string `json:"checksum,omitempty"`
	// MaxBytes bounds what is fetched.
	// +kubebuilder:validation:Minimum=0
	MaxBytes int64 `json:"maxBytes,omitempty"`
	// SecretRef names a Secret of namespace atoll-fleet with `username`, `password`, or `identity` (ssh key) and `known_hosts`; `ca.crt` for https.
	SecretRef string `json:"secretRef,omitempty"`
	// WebhookSecretRef names a Secret of namespace atoll-fleet with `token`, for signed webhooks.
	WebhookSecretRef string `json:"webhookSecretRef,omitempty"`
	// Suspend stops fetching and refuses pushes.
	Suspend bool `json:"suspend,omitempty"`
	// Verify requires each new head of the branch to be signed, and to descend from the previous head.
	Verify *SourceVerify `json:"verify,omitempty"`
	// UnblockedAt accepts the loss of releases after a restore of the hub. This source's next commit may then revert
	// any owner's changes that reached sites between the backup and this time. `atoll fleet source unblock` sets it.
	UnblockedAt *metav1.Time `json:"unblockedAt,omitempty"`
	// CommitStatus makes the hub post the outcome of each pulled commit to the Git host.
	CommitStatus *CommitStatusSpec `json:"commitStatus,omitempty"`
}

// SourceVerify lists the keys that may sign a source's commits.
type SourceVerify struct {
	// SecretRef names a Secret of namespace atoll-fleet. Each entry is a file of SSH or armored OpenPGP public keys.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretRef string `json:"secretRef"`
}

// SourceStatus tells what the source gave last.
type SourceStatus struct {
	// State is Ready, Failed, or NotReleased for sources that sites do not run.
	State string `json:"state,omitempty"`
	// Commit is the newest one that was accepted.
	Commit string `json:"commit,omitempty"`
	// Release was made of that commit.
	Release string `json:"release,omitempty"`
	// FetchedAt is when the hub looked last; sources that are pushed to have none.
	FetchedAt *metav1.Time `json:"fetchedAt,omitempty"`
	// Message says why the source failed, or is not released.
	Message string `json:"message,omitempty"`
	// SignedBy names the key that signed the branch's head, if the source requires signatures.
	SignedBy string `json:"signedBy,omitempty"`
	// Refused is the last pushed or pulled commit, if the hub did not accept it.
	Refused *RefusedCommit `json:"refused,omitempty"`
	// Withheld is the last pulled commit that the hub left out because it holds a secret.
	Withheld *RefusedCommit `json:"withheld,omitempty"`
	// CommitStatus records the statuses for the Git host.
	CommitStatus *CommitStatusReport `json:"commitStatus,omitempty"`
}

// RefusedCommit is a commit that did not become a release.
type RefusedCommit struct {
	// Commit is its hash.
	Commit string `json:"commit"`
	// Ancestors are the commits that arrived with it, up to 250.
	Ancestors []string `json:"ancestors,omitempty"`
	// Reason says what is wrong.
	Reason string `json:"reason"`
}

// SourceList is a list of sources.
// +kubebuilder:object:root=true
type SourceList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Source `json:"items"`
}

// App is one directory of a source with targets. The hub writes it with every accepted commit.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Engine",type=string,JSONPath=`.spec.engine`
// +kubebuilder:printcolumn:name="Release",type=string,JSONPath=`.status.release`
// +kubebuilder:printcolumn:name="Sites",type=integer,JSONPath=`.status.sites.total`
// +kubebuilder:printcolumn:name="Ready",type=integer,JSONPath=`.status.sites.ready`
// +kubebuilder:printcolumn:name="Failed",type=integer,JSONPath=`.status.sites.failed`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type App struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is what the repository says; changes are overwritten by the next commit.
	Spec AppSpec `json:"spec"`
	// Status tells on how many sites the app is, and how it does.
	Status AppStatus `json:"status,omitempty"`
}

// AppSpec is what the repository says about an app.
type AppSpec struct {
	// Source is where the app comes from.
	// +kubebuilder:validation:MaxLength=253
	Source string `json:"source"`
	// Path is the directory that holds app.yaml.
	// +kubebuilder:validation:MaxLength=1024
	Path string `json:"path"`
	// Engine is how the directory becomes objects.
	// +kubebuilder:validation:Enum=Raw;Kustomize;Helm
	Engine string `json:"engine"`
	// Targets choose sites; a site that one of them matches has the app. No target is every site.
	// +kubebuilder:validation:MaxItems=64
	Targets []Target `json:"targets,omitempty"`
	// DependsOn names apps that must be ready first.
	// +kubebuilder:validation:MaxItems=64
	DependsOn []string `json:"dependsOn,omitempty"`
	// Variables that sites fill in.
	// +kubebuilder:validation:MaxItems=256
	Variables []Variable `json:"variables,omitempty"`
}

// Target chooses sites by labels, by cohort, or both.
type Target struct {
	// Selector chooses sites by their labels.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Cohort names a cohort of sites.
	// +kubebuilder:validation:MaxLength=63
	Cohort string `json:"cohort,omitempty"`
}

// Variable is a typed hole in an app's objects.
// +kubebuilder:validation:XValidation:rule="!(has(self.required) && self.required && has(self.default))",message="a required variable has no default"
type Variable struct {
	// Name stands in the app's files as ${name}.
	// +kubebuilder:validation:Pattern=`^[a-zA-Z_][a-zA-Z0-9_.-]*$`
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// Type is what a value must be.
	// +kubebuilder:validation:Enum=string;int;bool
	Type string `json:"type"`
	// Default as text.
	// +kubebuilder:validation:MaxLength=4096
	Default *string `json:"default,omitempty"`
	// Required variables need a value from every site that has the app.
	Required bool `json:"required,omitempty"`
}

// AppStatus tells where an app is. What single sites say is not in it: everybody reads it who sees some site.
type AppStatus struct {
	// Release is the newest with this app.
	Release string `json:"release,omitempty"`
	// Variants are the distinct renderings in that release.
	// +kubebuilder:validation:MaxItems=1000
	Variants []Variant `json:"variants,omitempty"`
	// Sites counts sites that have the app by its state there.
	Sites AppCounts `json:"sites,omitempty"`
}

// Variant is one distinct rendering of an app.
type Variant struct {
	// Digest of the bundle, sha256:HEX.
	Digest string `json:"digest"`
	// SizeBytes is how much a site fetches.
	SizeBytes int64 `json:"sizeBytes"`
	// Objects is how many objects the bundle has.
	Objects int `json:"objects,omitempty"`
	// Sites is how many get this one.
	Sites int `json:"sites"`
}

// AppList is a list of apps.
// +kubebuilder:object:root=true
type AppList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []App `json:"items"`
}

// Release is an accepted commit, rendered. It never changes.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster,categories=fleet,shortName=rel
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Commit",type=string,JSONPath=`.spec.shortCommit`
// +kubebuilder:printcolumn:name="Author",type=string,JSONPath=`.spec.author`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.spec.title`
// +kubebuilder:printcolumn:name="Sites",type=integer,JSONPath=`.status.sites`
// +kubebuilder:printcolumn:name="Active",type=integer,JSONPath=`.status.active`
// +kubebuilder:printcolumn:name="Failed",type=integer,JSONPath=`.status.failed`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Release struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is the commit and what was made of it.
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="a release does not change"
	Spec ReleaseSpec `json:"spec"`
	// Status counts the sites that run it.
	Status ReleaseStatus `json:"status,omitempty"`
}

// ReleaseSpec is what the release consists of.
type ReleaseSpec struct {
	// Number counts releases up; the name is made of it.
	// +kubebuilder:validation:Minimum=1
	Number int64 `json:"number"`
	// Source is where the commit came from.
	Source string `json:"source"`
	// Commit is the hash of the commit, or the checksum of the archive.
	// +kubebuilder:validation:Pattern=`^[0-9a-f]{40}([0-9a-f]{24})?$`
	Commit string `json:"commit"`
	// ShortCommit is its beginning, for people.
	ShortCommit string `json:"shortCommit,omitempty"`
	// Ref is the branch.
	Ref string `json:"ref,omitempty"`
	// Author of the commit.
	// +kubebuilder:validation:MaxLength=512
	Author string `json:"author,omitempty"`
	// Title is the first line of the message.
	// +kubebuilder:validation:MaxLength=512
	Title string `json:"title,omitempty"`
	// Message of the commit.
	// +kubebuilder:validation:MaxLength=16384
	Message string `json:"message,omitempty"`
	// PushedBy is the user whose push was accepted.
	// +kubebuilder:validation:MaxLength=512
	PushedBy string `json:"pushedBy,omitempty"`
	// SignedBy names the key that signed the commit, if the source required signatures.
	// +kubebuilder:validation:MaxLength=512
	SignedBy string `json:"signedBy,omitempty"`
	// CommittedAt is the time in the commit.
	CommittedAt *metav1.Time `json:"committedAt,omitempty"`
	// Apps are all apps of the release.
	// +kubebuilder:validation:MaxItems=2000
	Apps []ReleaseApp `json:"apps,omitempty"`
	// Commits are set in a fleet with teams. Commit is then the one that the hub composed of these, and ShortCommit,
	// Author, Title and Message describe the one that was pushed.
	// +kubebuilder:validation:MaxItems=256
	Commits []SourceCommit `json:"commits,omitempty"`
	// Ancestors are the commits that arrived with the pushed or pulled one, and so have no release of their own.
	// +kubebuilder:validation:MaxItems=250
	// +kubebuilder:validation:items:MaxLength=40
	Ancestors []string `json:"ancestors,omitempty"`
}

// ReleaseApp is an app in a release.
type ReleaseApp struct {
	// Name of the app.
	Name string `json:"name"`
	// Team owns the app. The platform's apps have none.
	Team string `json:"team,omitempty"`
	// Variants are its distinct renderings.
	// +kubebuilder:validation:MaxItems=1000
	Variants []Variant `json:"variants,omitempty"`
}

// ReleaseStatus counts sites; it lags by seconds.
type ReleaseStatus struct {
	// Sites is how many are to run this release.
	Sites int `json:"sites,omitempty"`
	// Active is how many of them do.
	Active int `json:"active,omitempty"`
	// Failed is how many say that an app of it fails.
	Failed int `json:"failed,omitempty"`
	// Away is how many of Sites cannot be reached now.
	Away int `json:"away,omitempty"`
}

// ReleaseList is a list of releases.
// +kubebuilder:object:root=true
type ReleaseList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Release `json:"items"`
}
