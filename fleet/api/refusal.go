package api

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// SiteRefusal describes a caller whose certificate this hub issued for the site, but for another key than it knows.
// +k8s:openapi-gen=true
type SiteRefusal struct {
	// Text says who calls.
	Text string `json:"text"`
	// Remedy says what to do.
	Remedy string `json:"remedy"`
	// Newer is set if the caller's key is newer than the one that the hub knows, as after a restore of the hub.
	Newer bool `json:"newer,omitempty"`
	// LastSeen is when the caller last tried, to within five minutes.
	LastSeen metav1.Time `json:"lastSeen"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteRefusal) OpenAPIModelName() string { return modelPrefix + "SiteRefusal" }

// refusalLasts exceeds the longest pause between a site's attempts to connect, plus the lag of LastSeen.
const refusalLasts = 25 * time.Minute

// Refused returns the refusal while the caller keeps trying, or nil. A newer key also matters while the site is
// connected, because the connected caller may then be a stolen server.
func (s *SiteStatus) Refused(now time.Time) *SiteRefusal {
	r := s.Refusal
	if r == nil || now.Sub(r.LastSeen.Time) > refusalLasts || (!r.Newer && s.Phase != PhaseAway) {
		return nil
	}
	return r
}

// Ahead reports whether a connected site has an assignment that the hub has lost by a restore from a backup. Current
// then is what the site ran at the time of the backup.
func (s *SiteStatus) Ahead() bool {
	return s.Phase == PhaseConnected && s.DesiredGeneration != 0 && s.Generation > s.DesiredGeneration
}

// AheadText describes a site for which Ahead is true.
const AheadText = "the site is ahead of the hub's backup, and keeps what it runs until the next push; " +
	"push again what was pushed after the backup"
