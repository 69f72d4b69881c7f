// Package runapi defines one-off runs: what users ask of the hub, and what hub and site exchange about one run.
//
// The hub opens a stream to a site for each run, and the site answers with its Status and a ticket. The ticket exists
// only in the memory of the site's leader. The hub stores the ticket before it orders the start, and never orders a
// start for another ticket; the site stores the run before it creates a pod. So the work starts at most once, even if
// one side is restored from a backup and has forgotten the run.
package runapi

import (
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
)

// Limits and defaults of a Request.
const (
	DefaultAtOnce      = 20
	MaxAtOnce          = 500
	DefaultMaxFailures = 5
	DefaultExpiry      = 24 * time.Hour
	MaxExpiry          = 14 * 24 * time.Hour
	MaxFileBytes       = 128 << 10
	MaxOutputBytes     = 64 << 10 // of one site
)

// Request asks the hub for a run.
type Request struct {
	Name string      `json:"name"`
	Job  batchv1.Job `json:"job"`
	// Exactly one of Site, Selector and All is set.
	Site     string `json:"site,omitempty"`
	Selector string `json:"selector,omitempty"`
	All      bool   `json:"all,omitempty"`
	// Any chooses that many of the selected sites by free capacity. 0 takes them all.
	Any    int `json:"any,omitempty"`
	AtOnce int `json:"atOnce"`
	// MaxFailures halts the run when that many sites have failed. 0 is no limit.
	MaxFailures    int    `json:"maxFailures"`
	ExpiresSeconds int64  `json:"expiresSeconds"`
	Reason         string `json:"reason,omitempty"`
	DryRun         bool   `json:"dryRun,omitempty"`
}

// Resume sets a higher failure limit. A run that is only on hold may keep its limit.
type Resume struct {
	MaxFailures int `json:"maxFailures"`
}

// The actions on an unfinished run, each a POST to /v1/runs/NAME/ACTION.
const (
	ActionHold   = "hold"
	ActionResume = "resume"
	ActionCancel = "cancel"
)

// Steer is the body of an action. A hold needs a reason.
type Steer struct {
	Resume
	Reason string `json:"reason,omitempty"`
}

// Steered is the last action on a run.
type Steered struct {
	Action string    `json:"action"`
	User   string    `json:"user"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// Phases of a run. A cancelled or expired run lasts until the sites that have started have reported.
const (
	PhaseRunning   = "Running"
	PhaseHeld      = "Held"
	PhaseHalted    = "Halted"
	PhaseCancelled = "Cancelled"
	PhaseExpired   = "Expired"
	PhaseDone      = "Done"
)

// Run is a run as one user may see it. Counts and Results cover only that user's sites.
type Run struct {
	Name        string        `json:"name"`
	Phase       string        `json:"phase"`
	User        string        `json:"user"`
	Reason      string        `json:"reason,omitempty"`
	Selector    string        `json:"selector,omitempty"`
	Namespace   string        `json:"namespace"`
	Images      []string      `json:"images"`
	AtOnce      int           `json:"atOnce"`
	MaxFailures int           `json:"maxFailures"`
	Created     time.Time     `json:"created"`
	Expires     time.Time     `json:"expires,omitzero"`
	Finished    time.Time     `json:"finished,omitzero"`
	Counts      map[State]int `json:"counts"`
	Results     []Result      `json:"results,omitempty"`
	Steered     *Steered      `json:"steered,omitempty"`
	// MaySteer is set, together with Results, for a user who may hold, resume and cancel the run.
	MaySteer bool `json:"maySteer,omitempty"`
	// Notes are set only in the answer to a Request.
	Notes []string `json:"notes,omitempty"`
}

// State is how far a run is at one site.
type State string

// The states that users see.
const (
	Queued     State = "Queued"     // waits for its turn
	Waiting    State = "Waiting"    // the site cannot take the run now
	Preparing  State = "Preparing"  // the site checks the pod and fetches its images
	Running    State = "Running"    // the site may have created the pod
	Unknown    State = "Unknown"    // the site went silent after the start, and may yet report
	Succeeded  State = "Succeeded"  // all containers exited with 0
	Failed     State = "Failed"     // the pod failed, or could not be started
	Lost       State = "Lost"       // the work may have run, and no result will come
	Cancelled  State = "Cancelled"  // the pod was stopped
	NotStarted State = "NotStarted" // the run expired or was cancelled first
	Skipped    State = "Skipped"    // the site cannot take runs
)

// The states that only a site's Status has.
const (
	Absent State = "Absent" // the site knows nothing of the run
	Ready  State = "Ready"  // prepared
)

// States lists the states that users see, those that need attention first.
func States() []State {
	return []State{Failed, Lost, Unknown, Cancelled, Skipped, NotStarted, Waiting, Running, Preparing, Queued, Succeeded}
}

// Final reports whether the state can no longer change.
func (s State) Final() bool {
	return slices.Contains([]State{Succeeded, Failed, Lost, Cancelled, NotStarted, Skipped}, s)
}

// Progress is the state of a run at one site. Times are by the site's clock.
type Progress struct {
	State    State  `json:"state"`
	Message  string `json:"message,omitempty"`
	Node     string `json:"node,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
	// ExitCode is the first of Exits that is not 0.
	ExitCode *int32    `json:"exitCode,omitempty"`
	Exits    []Exit    `json:"exits,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
}

// Exit is the end of one container.
type Exit struct {
	Container string `json:"container"`
	Code      int32  `json:"code"`
	Reason    string `json:"reason,omitempty"`
}

// Result is one row of a run's table.
type Result struct {
	Site string `json:"site"`
	Progress
	LastLine string `json:"lastLine,omitempty"` // of the output
}

// Output is the end of what one container wrote, as printable text.
type Output struct {
	Container string `json:"container"`
	Text      string `json:"text,omitempty"`
	Truncated bool   `json:"truncated,omitempty"`
	Problem   string `json:"problem,omitempty"` // why the site could not read the log
}

// SiteOutput is the output of one site.
type SiteOutput struct {
	Site       string   `json:"site"`
	Containers []Output `json:"containers"`
}
