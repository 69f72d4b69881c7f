package wire

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// TradeState answers whether a site can trade.
type TradeState string

// The answers.
const (
	CanTrade TradeState = "CanTrade"
	// AtRisk means that the site trades now, and that something needs repair.
	AtRisk       TradeState = "AtRisk"
	CannotTrade  TradeState = "CannotTrade"
	TradeUnknown TradeState = "Unknown"
)

// Trades reports whether the site is known to trade, at risk or not.
func (s TradeState) Trades() bool { return s == CanTrade || s == AtRisk }

// Words returns the state as people read it.
func (s TradeState) Words() string {
	switch s {
	case CanTrade:
		return "can trade"
	case AtRisk:
		return "at risk"
	case CannotTrade:
		return "cannot trade"
	}
	return "unknown"
}

// The values of Trade.Cause that the hub decides on. docs/site/trade.md lists all, and a newer site may send others.
const (
	CauseNoQuorum = "NoQuorum"
	// CauseNoApps comes with TradeUnknown from a site that has neither workloads nor checks. Waiting changes nothing.
	CauseNoApps = "NoApps"
	// CauseNotAssessed comes with TradeUnknown from a server that is starting, or whose API does not answer.
	CauseNotAssessed = "NotAssessed"
)

// Trade is a site's verdict on itself.
type Trade struct {
	State  TradeState `json:"state"`
	Cause  string     `json:"cause,omitempty"` // one word; empty with CanTrade
	Text   string     `json:"text,omitempty"`
	Remedy string     `json:"remedy,omitempty"`
	Checks int        `json:"checks,omitempty"` // how many trade checks the site declares
	// Expiring is nil if no certificate expires soon. It has no bearing on State.
	Expiring *Expiring `json:"expiring,omitempty"`
	// Search is set while the site finds out by itself which release, if any, has stopped its trade.
	Search Search `json:"search,omitempty"`

	// The rest stays at the site. Ready is set while no app, volume or network that a sale may need is down.
	Ready bool `json:"-"`
	// Started is Ready, except that pods whose containers have started need not be ready.
	Started bool `json:"-"`
	// Silent has the names of the servers that do not answer or are not ready, separated by spaces.
	Silent string `json:"-"`
}

// Search is how far a site has come in taking back recent releases.
type Search string

// The stages of a search.
const (
	Searching Search = "Searching"
	// Unexplained means that no rollback has reopened the site.
	Unexplained Search = "Unexplained"
)

// MaxExpiring bounds Expiring.Certificates.
const MaxExpiring = 16

// Expiring lists the owner's certificates that expire soon.
type Expiring struct {
	Certificates []ExpiringCertificate `json:"certificates"` // the first to expire first
}

// ExpiringCertificate is one certificate, with the place where it is kept and the way to replace it.
type ExpiringCertificate struct {
	Source   string    `json:"source"`
	Name     string    `json:"name,omitempty"`
	NotAfter time.Time `json:"notAfter"`
	Remedy   string    `json:"remedy,omitempty"`
}

// check cuts the list and its texts to size. e may be nil.
func (e *Expiring) check() {
	if e == nil {
		return
	}
	e.Certificates = e.Certificates[:min(len(e.Certificates), MaxExpiring)]
	for i := range e.Certificates {
		c := &e.Certificates[i]
		c.Source, c.Name, c.Remedy = OneLine(c.Source), OneLine(c.Name), OneLine(c.Remedy)
	}
}

// check cuts the texts to size. A state of a newer site counts as unknown. t may be nil.
func (t *Trade) check() error {
	if t == nil {
		return nil
	}
	notLetter := func(c byte) bool { return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') }
	if len(t.Cause) > 40 || slices.ContainsFunc([]byte(t.Cause), notLetter) || t.Checks < 0 {
		return fmt.Errorf("report: the verdict with the cause %q is invalid", clip(t.Cause))
	}
	if !slices.Contains([]TradeState{CanTrade, AtRisk, CannotTrade}, t.State) {
		t.State = TradeUnknown
	}
	if t.Search != "" && t.Search != Unexplained {
		t.Search = Searching
	}
	t.Text, t.Remedy = OneLine(t.Text), OneLine(t.Remedy)
	t.Expiring.check()
	return nil
}

// PathVerdict takes a ServerVerdict by POST, with the site's certificate.
const PathVerdict = "/v1/verdict"

// ServerVerdict comes from a server whose site has no working leader, and therefore no channel to the hub.
type ServerVerdict struct {
	Node  string `json:"node"`
	Trade Trade  `json:"trade"`
}

// Check returns what is wrong with the message, and cuts its texts to size.
func (v *ServerVerdict) Check() error {
	if !ValidName(v.Node) {
		return errors.New("the verdict names no valid node")
	}
	return v.Trade.check()
}
