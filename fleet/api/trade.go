package api

import (
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// ServerVerdictLasts is how long a verdict from a server without a leader counts. The server repeats it every 30 s.
const ServerVerdictLasts = 80 * time.Second

// SiteTrade is a site's verdict on whether it can trade.
// +k8s:openapi-gen=true
type SiteTrade struct {
	// State is CanTrade, AtRisk, CannotTrade or Unknown.
	State wire.TradeState `json:"state"`
	// LastState is set while State is Unknown because the site is silent. The other fields then describe that last verdict.
	LastState wire.TradeState `json:"lastState,omitempty"`
	// Cause names the most important problem in one word, such as NoQuorum or CheckFailed.
	Cause string `json:"cause,omitempty"`
	// Text describes the problems, the most important one first.
	Text string `json:"text,omitempty"`
	// Remedy says what to do about Cause.
	Remedy string `json:"remedy,omitempty"`
	// Checks is how many trade checks the site declares. Without one, no request was tried.
	Checks int `json:"checks,omitempty"`
	// Since is when the hub first heard of this state and cause.
	Since *metav1.Time `json:"since,omitempty"`
	// StoppedAt is when the hub heard that the site, which had traded, is no longer known to trade.
	StoppedAt *metav1.Time `json:"stoppedAt,omitempty"`
	// Search is Searching while the site looks for the release that stopped its trade, or Unexplained if none did.
	Search wire.Search `json:"search,omitempty"`
	// SearchEndedAt is when the hub heard that the site's last search had ended.
	SearchEndedAt *metav1.Time `json:"searchEndedAt,omitempty"`
	// Server is set if the site has no working leader, and names the server that has sent the verdict directly.
	Server string `json:"server,omitempty"`
	// HeardAt is when Server last sent the verdict, or when the site's connection ended.
	HeardAt *metav1.Time `json:"heardAt,omitempty"`
}

// SiteCertificate is a certificate that a site depends on, and that expires soon or has expired.
// +k8s:openapi-gen=true
type SiteCertificate struct {
	// Source says where the certificate is kept, such as a Secret.
	Source string `json:"source"`
	// Name is the certificate's common name, or its first DNS name.
	Name string `json:"name,omitempty"`
	// NotAfter is when the certificate expires.
	NotAfter metav1.Time `json:"notAfter"`
	// Remedy says how to replace the certificate.
	Remedy string `json:"remedy,omitempty"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteCertificate) OpenAPIModelName() string { return modelPrefix + "SiteCertificate" }

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteTrade) OpenAPIModelName() string { return modelPrefix + "SiteTrade" }

// TakeTrade stores a verdict. server is empty for one that came over the site's channel.
func (s *SiteStatus) TakeTrade(t wire.Trade, server string, now time.Time) {
	at := &metav1.Time{Time: now.UTC().Truncate(time.Second)}
	next := &SiteTrade{State: t.State, Cause: t.Cause, Text: t.Text, Remedy: t.Remedy, Checks: t.Checks, Since: at, Server: server}
	if was := s.Trade; was != nil && was.Cause == t.Cause && (was.State == t.State || was.LastState == t.State) {
		next.Since = was.Since
	}
	if was := s.Trade; was != nil && !next.Trades() && t.Cause != wire.CauseNoApps {
		if next.StoppedAt = was.StoppedAt; was.Trades() || was.LastState.Trades() {
			next.StoppedAt = at
		}
	}
	if server != "" {
		next.HeardAt = at
	}
	next.takeSearch(t.Search, s.Trade, at)
	var expiring []SiteCertificate
	if t.Expiring != nil {
		for _, c := range t.Expiring.Certificates {
			expiring = append(expiring, SiteCertificate{c.Source, c.Name, metav1.NewTime(c.NotAfter), c.Remedy})
		}
	}
	// A server that is starting has not read the Secrets yet, and must not resolve their alerts.
	if (server == "" && t.Cause != wire.CauseNotAssessed) || len(expiring) >= len(s.Certificates) {
		s.Certificates = expiring
	}
	s.Trade = next
}

// takeSearch sets the fields of the search. was is the verdict before t, and may be nil.
func (t *SiteTrade) takeSearch(search wire.Search, was *SiteTrade, now *metav1.Time) {
	t.Search = search
	switch {
	case was == nil:
	case was.Search == "" || search != "":
		t.SearchEndedAt = was.SearchEndedAt
	case t.Server != "" || t.Cause == wire.CauseNotAssessed: // only a running leader knows of the search
		t.Search, t.SearchEndedAt = was.Search, was.SearchEndedAt
	default:
		t.SearchEndedAt = now
	}
}

// Detail returns Text, followed by the state of the site's search if there is one.
func (t *SiteTrade) Detail() string {
	switch t.Search {
	case wire.Searching:
		if t.State.Trades() {
			return t.Text + "; the site is testing whether a recent release caused the outage"
		}
		return t.Text + "; a recent release may have caused the outage"
	case wire.Unexplained:
		return t.Text + "; no release explains the outage"
	}
	return t.Text
}

// OutdateTrade marks the verdict as old when the site's connection ends, so that no reader takes it for current.
func (s *SiteStatus) OutdateTrade(now time.Time) {
	if t := s.Trade; t != nil && t.LastState == "" && t.Server == "" {
		old := *t
		old.State, old.LastState, old.HeardAt = wire.TradeUnknown, t.State, &metav1.Time{Time: now.UTC().Truncate(time.Second)}
		s.Trade = &old
	}
}

// Verdict returns Trade as it stands at a time, or nil if the site has never sent one. Callers must not change it.
func (s *SiteStatus) Verdict(now time.Time) *SiteTrade {
	t := s.Trade
	if t == nil || t.Server == "" || (t.HeardAt != nil && now.Sub(t.HeardAt.Time) <= ServerVerdictLasts) {
		return t
	}
	old := *t
	old.State, old.LastState = wire.TradeUnknown, t.State
	return &old
}

// Current reports whether the site stands by the verdict now. t may be nil.
func (t *SiteTrade) Current() bool { return t != nil && t.LastState == "" }

// Trades reports whether the site is known to trade now, at risk or not. t may be nil.
func (t *SiteTrade) Trades() bool {
	return t != nil && t.State.Trades()
}

// Troubled reports whether the site now says that something needs repair. t may be nil.
func (t *SiteTrade) Troubled() bool {
	return t.Current() && (t.State == wire.CannotTrade || t.State == wire.AtRisk || t.Cause == wire.CauseNoQuorum)
}

// Line returns the verdict with its cause, and its age if it is old.
func (t *SiteTrade) Line(now time.Time) string {
	if t.Current() {
		return t.State.Words() + ": " + t.Detail()
	}
	age := ""
	if t.HeardAt != nil {
		age = " for " + duration.HumanDuration(max(now.Sub(t.HeardAt.Time), 0))
	}
	if t.LastState == wire.CanTrade {
		return "unknown" + age + "; before that: can trade"
	}
	return "unknown" + age + "; before that: " + t.LastState.Words() + ": " + t.Text
}

// Headline is the one line about a site in a list: a verdict that is not good comes before Message.
func (s *SiteStatus) Headline(now time.Time) string {
	switch t := s.Verdict(now); {
	case s.Refused(now) != nil:
		return s.Refusal.Text + "; " + s.Refusal.Remedy
	case s.Ahead() && !t.Troubled() && s.Message == "":
		return AheadText
	case s.Outdated() && !t.Troubled() && s.Message == "":
		return OutdatedText
	case t == nil, !t.Troubled() && s.Message != "":
		return s.Message
	case t.State == wire.CanTrade:
		return t.State.Words()
	default:
		return t.Line(now)
	}
}

// RemedyFor returns the remedy with the commands that need the site's name at the hub, which the site leaves out.
func (t *SiteTrade) RemedyFor(site string) string {
	remedy := strings.ReplaceAll(t.Remedy, "`atoll fleet site recover`", "`atoll fleet site recover "+site+"`")
	if t.Server != "" {
		remedy += "; where the node allows shells, `atoll fleet ssh " + site + "/" + t.Server + " -- atoll status` says more"
	}
	return remedy
}

// CountVerdicts counts the enrolled sites by their state. It returns nil for a fleet of which no site sends a verdict.
func CountVerdicts(all []*Site, now time.Time) map[wire.TradeState]int {
	counts := map[wire.TradeState]int{wire.CanTrade: 0, wire.AtRisk: 0, wire.CannotTrade: 0, wire.TradeUnknown: 0}
	sent := false
	for _, site := range all {
		switch t := site.Status.Verdict(now); {
		case site.Status.Phase != PhaseConnected && site.Status.Phase != PhaseAway:
		case t == nil:
			counts[wire.TradeUnknown]++
		default:
			counts[t.State]++
			sent = true
		}
	}
	if !sent {
		return nil
	}
	return counts
}
