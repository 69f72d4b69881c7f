package wire

// AppFacts are what programs need of an app's status. AppStatus.Text says the same to people.
type AppFacts struct {
	// Stated is set by a site that sends facts with each text. For one of 0.6, the hub reads them from the text.
	Stated bool `json:"stated,omitempty"`
	// Rollback and StoppedTrade are about the activated release, also while the next one waits.
	Rollback     Rollback `json:"rollback,omitempty"`
	StoppedTrade bool     `json:"stoppedTrade,omitempty"`
	// Suspect is set while the release runs, and the site's verdict may still take it back.
	Suspect bool `json:"suspect,omitempty"`
	// Deferring is set while the release's deletions wait for other apps.
	Deferring bool           `json:"deferring,omitempty"`
	Metrics   MetricsVerdict `json:"metrics,omitempty"` // of the release that runs
	// Warning says that a part of the app does not work although its release is good, so it changes no State.
	Warning string `json:"warning,omitempty"`
}

// Rollback is what a site has done about a failed release.
type Rollback string

// The stages of a rollback.
const (
	NoRollback      Rollback = ""
	RollingBack     Rollback = "begun"
	RolledBackFully Rollback = "done"
	NotRolledBack   Rollback = "held" // the site keeps the release, as with `rollback: hold`
)

// Happens reports whether the site is rolling the release back, or has done so.
func (r Rollback) Happens() bool { return r == RollingBack || r == RolledBackFully }

// trim bounds what a site sends. A later version may have other codes, so those stay.
func (f *AppFacts) trim() {
	f.Rollback, f.Metrics = Rollback(clip(OneLine(string(f.Rollback)))), MetricsVerdict(clip(OneLine(string(f.Metrics))))
	f.Warning = OneLine(f.Warning)
}
