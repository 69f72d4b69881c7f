package api

// The values of CommitStatusSpec.Provider.
const (
	ProviderGitHub  = "GitHub"
	ProviderGitLab  = "GitLab"
	ProviderGitea   = "Gitea"
	ProviderForgejo = "Forgejo"
)

// CommitStatusSpec says where the hub posts the outcome of each pulled commit.
type CommitStatusSpec struct {
	// Provider is the software of the Git host.
	// +kubebuilder:validation:Enum=GitHub;GitLab;Gitea;Forgejo
	Provider string `json:"provider"`
	// SecretRef names a Secret of namespace atoll-fleet with an API token as `password`, and optionally `ca.crt`. The
	// default is the source's secretRef.
	// +kubebuilder:validation:MaxLength=253
	SecretRef string `json:"secretRef,omitempty"`
	// APIURL is the root of the host's API, such as https://example.com/gitlab/api/v4. By default it follows from url.
	// +kubebuilder:validation:MaxLength=2048
	// +kubebuilder:validation:XValidation:rule="self.matches('^https://[^/@?# ]+(/[^?# ]*)?$')",message="write an https URL without a login or a query"
	APIURL string `json:"apiURL,omitempty"`
	// Context is the name of the status at the Git host; atoll/SOURCE by default.
	// +kubebuilder:validation:MaxLength=100
	Context string `json:"context,omitempty"`
}

// CommitStatusReport records what the hub has posted to the Git host, and what it has yet to post.
type CommitStatusReport struct {
	// Message says why posting fails.
	Message string `json:"message,omitempty"`
	// Target is the URL and the context of the statuses. A new target starts a new report.
	Target string `json:"target,omitempty"`
	// LastRelease is the number of the source's newest release that the report has taken in.
	LastRelease int64 `json:"lastRelease,omitempty"`
	// Commits are the recent and the unfinished ones, newest first.
	Commits []ReportedCommit `json:"commits,omitempty"`
}

// The values of ReportedCommit.State.
const (
	CommitRefused    = "Refused"
	CommitRollingOut = "RollingOut"
	CommitHalted     = "Halted"
	CommitFailed     = "Failed"
	CommitUndone     = "Undone"
	CommitReplaced   = "Replaced"
	CommitDone       = "Done"
)

// The values of ReportedCommit.Delivery.
const (
	DeliveryPending  = "Pending"
	DeliveryPosted   = "Posted"
	DeliveryRejected = "Rejected"
)

// ReportedCommit is the status of one commit.
type ReportedCommit struct {
	// Commit is the hash.
	Commit string `json:"commit"`
	// Release was made of the commit.
	Release string `json:"release,omitempty"`
	// Rollout decides the state. The status links to this rollout.
	Rollout string `json:"rollout,omitempty"`
	// State is Refused, RollingOut, Halted, Failed, Undone, Replaced or Done.
	State string `json:"state"`
	// Description is the text of the status.
	Description string `json:"description"`
	// Final is set when the state can no longer change.
	Final bool `json:"final,omitempty"`
	// Pipeline is the ID of the GitLab pipeline that holds the status.
	Pipeline int64 `json:"pipeline,omitempty"`
	// Delivery is Pending, Posted, or Rejected if the host has refused this commit but accepted a newer one.
	Delivery string `json:"delivery"`
}
