package wire

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Limits of a Schedule.
const (
	MaxWindows = 100
	// DefaultApproval applies when a Desired has no Schedule or the Schedule names no duration. A week covers a weekly
	// window.
	DefaultApproval = 7 * 24 * time.Hour
)

// Schedule says when a site may activate a release. Package fleet/internal/window evaluates it.
type Schedule struct {
	TimeZone string   `json:"timeZone,omitempty"` // IANA name; empty is UTC
	Windows  []Window `json:"windows,omitempty"`
	// ApprovalSeconds is how long the site may still activate after the hub last confirmed the assignment. Every
	// Welcome that names the Desired's generation is such a confirmation, so renewing costs the hub no write.
	ApprovalSeconds int64 `json:"approvalSeconds,omitempty"`
	// ByApp has all rules if some rule selects apps. Windows then holds stricter rules without apps, which a binary
	// below CapabilityAppWindows follows after a downgrade or during a rolling upgrade.
	ByApp []Window `json:"byApp,omitempty"`
}

// SelectsApps reports whether the site's apps differ in their rules. s may be nil.
func (s *Schedule) SelectsApps() bool { return s != nil && len(s.ByApp) > 0 }

// Rules returns the windows and freezes that this binary follows.
func (s *Schedule) Rules() []Window {
	if s.SelectsApps() {
		return s.ByApp
	}
	return s.Windows
}

// Approval returns how long a confirmation lasts. s may be nil.
func (s *Schedule) Approval() time.Duration {
	const most = 10 * 365 * 24 * 60 * 60 // keeps the product below from overflowing
	if s == nil || s.ApprovalSeconds <= 0 {
		return DefaultApproval
	}
	return time.Duration(min(s.ApprovalSeconds, most)) * time.Second
}

// Window is a maintenance window or a freeze, in the site's local time. The fields are those of the kind Window.
type Window struct {
	Name     string   `json:"name"`
	Freeze   bool     `json:"freeze,omitempty"`
	Days     []string `json:"days,omitempty"`     // Mon to Sun, on which it begins; empty is every day
	From     string   `json:"from,omitempty"`     // HH:MM; empty is midnight
	To       string   `json:"to,omitempty"`       // HH:MM, exclusive; on the next day unless it is after From
	FirstDay string   `json:"firstDay,omitempty"` // YYYY-MM-DD, the first day on which it begins
	LastDay  string   `json:"lastDay,omitempty"`  // YYYY-MM-DD, the last day on which it begins

	Apps       []string `json:"apps,omitempty"` // APP, TEAM/APP or TEAM/*; empty is all
	ExceptApps []string `json:"exceptApps,omitempty"`
}

// Activation says when a site activates an app that it has staged. A site treats an unknown value as ActivateWithheld.
type Activation string

// The kinds of activation.
const (
	// ActivateInWindow is the default: as soon as the Schedule and the site's Hold allow it.
	ActivateInWindow Activation = ""
	// ActivateQueued also waits for the hub to clear this mark, but only while the site is connected.
	ActivateQueued Activation = "queued"
	// ActivateWithheld stages and never activates. It has no effect once the site has activated the release.
	ActivateWithheld Activation = "withheld"
	// ActivateNow is for an undo or an emergency override. It ignores the Schedule and the site's Hold.
	ActivateNow Activation = "now"
)

// WaitReason says why a site has not activated the release of an app that it was assigned.
type WaitReason string

// The reasons. All but WaitStaging mean that staging is complete.
const (
	WaitStaging    WaitReason = "staging"    // images are still on their way to the nodes
	WaitWindow     WaitReason = "window"     // no window is open
	WaitFreeze     WaitReason = "freeze"     // a freeze is in force
	WaitHold       WaitReason = "hold"       // somebody ran atoll hold at the site
	WaitQueued     WaitReason = "queued"     // the window is open and the hub has not cleared ActivateQueued
	WaitWithheld   WaitReason = "withheld"   // the hub has set ActivateWithheld
	WaitExpired    WaitReason = "expired"    // the approval has expired
	WaitClock      WaitReason = "clock"      // the site cannot trust its clock, or cannot read the Schedule
	WaitDependency WaitReason = "dependency" // another app of the release goes first
	WaitTurn       WaitReason = "turn"       // another operation changes the site
)

// Wait describes an app that is assigned and not activated; the previous release still runs. The zero value means that
// the app is not waiting. The app's State is StatePending, or StateFailed when staging has failed for good, and its Text
// says the same as Wait in words. That is why StatesHash, which older hubs compute too, can leave Wait out.
type Wait struct {
	Reason     WaitReason `json:"reason,omitempty"`
	BytesDone  int64      `json:"bytesDone,omitempty"`
	BytesTotal int64      `json:"bytesTotal,omitempty"` // 0 while unknown
	// Until is when the wait is expected to end, in UTC; zero when that is unknown.
	Until time.Time `json:"until,omitzero"`
	// Running is the state of the release that runs meanwhile; empty when none does.
	Running State `json:"running,omitempty"`
	// Paused comes with WaitStaging while a download waits for the site's main link.
	Paused bool `json:"paused,omitempty"`
}

// Staged reports whether the app is completely staged and waits only for its activation.
func (w Wait) Staged() bool { return w.Reason != "" && w.Reason != WaitStaging }

// Hold is a site's own request to postpone changes.
type Hold struct {
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until,omitzero"` // zero: until atoll resume
}

// Active reports whether the hold is in force at a time. h may be nil.
func (h *Hold) Active(now time.Time) bool {
	return h != nil && (h.Until.IsZero() || now.Before(h.Until))
}

// check bounds the schedule. Its content is left to the evaluator: a site that cannot read a rule must still accept an undo.
func (s *Schedule) check() error {
	if s != nil && len(s.Rules()) > MaxWindows {
		return fmt.Errorf("desired state: %d windows and freezes, and at most %d are allowed", len(s.Rules()), MaxWindows)
	}
	return nil
}

// check lets unknown reasons pass, because a newer site may have more.
func (w *Wait) check() error {
	if w.BytesDone < 0 || w.BytesTotal < 0 || (w.Reason != "" && !ValidName(string(w.Reason))) ||
		(w.Running != "" && !slices.Contains(States(), w.Running)) {
		return errors.New("invalid staging progress")
	}
	return nil
}
