// Package alertapi holds an alert as webhooks, `atoll fleet alerts` and the dashboard get it. JSON keys are a stable
// interface.
package alertapi

import "time"

// The types of alerts. api.ReceiverSpec lists them too.
const (
	CannotTrade             = "CannotTrade"
	TradeAtRisk             = "TradeAtRisk"
	NodeDown                = "NodeDown"
	SiteLost                = "SiteLost"
	AppFailing              = "AppFailing"
	AppWarning              = "AppWarning"
	RolloutHalted           = "RolloutHalted"
	RolloutAwaitingApproval = "RolloutAwaitingApproval"
	RunHalted               = "RunHalted"
	HostUpdateHalted        = "HostUpdateHalted"
	DiskFilling             = "DiskFilling"
	DiskFailing             = "DiskFailing"
	DataUnencrypted         = "DataUnencrypted"
	VolumeDegraded          = "VolumeDegraded"
	BackupOverdue           = "BackupOverdue"
	UplinkMetered           = "UplinkMetered"
	DeviceAlarm             = "DeviceAlarm"
	DeviceFailing           = "DeviceFailing"
	CertificateOverdue      = "CertificateOverdue"
	CertificateExpiring     = "CertificateExpiring"
	ReceiverFailing         = "ReceiverFailing"
	RegionLost              = "RegionLost"
	RegionFailing           = "RegionFailing"
	SourceFailing           = "SourceFailing"
	Test                    = "Test" // only sent on request
)

// The severities of an alert.
const (
	Warning  = "warning"
	Critical = "critical"
)

// Alert is one problem, or many that have the same cause and began together.
type Alert struct {
	// ID stays the same until the alert is resolved. A later alert about the same problem has another.
	ID       string `json:"id"`
	Type     string `json:"type"`
	Severity string `json:"severity"`
	Summary  string `json:"summary"`
	Remedy   string `json:"remedy"`
	// Since is when the first problem began. A hub that has just started may not know.
	Since time.Time `json:"since,omitzero"`
	// Path is the dashboard's page for the alert.
	Path string `json:"path"`

	// Site and Subject are set if all problems of the alert, present and future, have the same.
	Site    string `json:"site,omitempty"`
	Subject string `json:"subject,omitempty"`
	// SiteLabels are the labels that all affected sites have.
	SiteLabels map[string]string `json:"siteLabels,omitempty"`

	Sites    int       `json:"sites"` // affected
	Count    int       `json:"count"` // of problems, including those that Problems omits
	Problems []Problem `json:"problems"`

	// Acknowledged is the newest acknowledgement. It is set only while every problem has one.
	Acknowledged *Acknowledgement `json:"acknowledged,omitempty"`
}

// Acknowledgement says that a user attends to a problem. It ends when the problem is resolved or becomes critical.
type Acknowledgement struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// Acknowledge is the body of POST /v1/alerts/ID/acknowledge.
type Acknowledge struct {
	Reason string `json:"reason"`
}

// Problem is one thing that is wrong in one place.
type Problem struct {
	Site    string    `json:"site,omitempty"`
	Subject string    `json:"subject,omitempty"` // the node, app, rollout, receiver or cause
	Text    string    `json:"text"`
	Since   time.Time `json:"since,omitzero"`
	// Recovering is set while the problem is gone, but not for long enough to count as resolved.
	Recovering bool `json:"recovering,omitempty"`
}

// String returns the text with its site.
func (p Problem) String() string {
	if p.Site == "" {
		return p.Text
	}
	return p.Site + ": " + p.Text
}

// List is the response of GET /v1/alerts.
type List struct {
	// Alerts are the firing alerts that the caller may see: critical ones first, then the newest.
	Alerts []Alert `json:"alerts"`
	// Receivers is how many there are. With none, nobody is notified.
	Receivers int `json:"receivers"`
	// Filtered confirms that a Query was applied.
	Filtered bool `json:"filtered,omitempty"`
	// ReadOnly has the IDs of the alerts that the user may not acknowledge.
	ReadOnly []string `json:"readOnly,omitempty"`
}
