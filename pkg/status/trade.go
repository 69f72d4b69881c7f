package status

import (
	"fmt"
	"io"

	"github.com/atollhq/atoll/internal/contract/expiry"
)

// TradeState answers whether the site can trade. The hub uses the same values.
type TradeState string

// The answers.
const (
	CanTrade TradeState = "CanTrade"
	// AtRisk means that the site trades now, and that something needs repair.
	AtRisk       TradeState = "AtRisk"
	CannotTrade  TradeState = "CannotTrade"
	TradeUnknown TradeState = "Unknown"
)

// TradeCause names a problem in one word.
type TradeCause string

// The causes. docs/site/trade.md explains them.
const (
	NoQuorum          TradeCause = "NoQuorum"
	VolumeUnavailable TradeCause = "VolumeUnavailable"
	VolumeFull        TradeCause = "VolumeFull"
	AppStopped        TradeCause = "AppStopped"
	CheckFailed       TradeCause = "CheckFailed"
	ServersMissing    TradeCause = "ServersMissing"
	ServerUnfit       TradeCause = "ServerUnfit"
	TooFewVoters      TradeCause = "TooFewVoters"
	VolumeDegraded    TradeCause = "VolumeDegraded"
	CheckUnsteady     TradeCause = "CheckUnsteady"
	MetricBreached    TradeCause = "MetricBreached"
	CannotRestart     TradeCause = "CannotRestart"
	BackupFailing     TradeCause = "BackupFailing"
	NoBackups         TradeCause = "NoBackups"
	LocalData         TradeCause = "LocalData"
	VolumeMigrating   TradeCause = "VolumeMigrating"
	OnBattery         TradeCause = "OnBattery"
	LowBattery        TradeCause = "LowBattery"
	UPSFault          TradeCause = "UPSFault"
	DiskFailing       TradeCause = "DiskFailing"
	ForwardingFailing TradeCause = "ForwardingFailing"
	NotAssessed       TradeCause = "NotAssessed"
	NoApps            TradeCause = "NoApps"

	DiskOverloaded  TradeCause = "DiskOverloaded"
	WebhookBlocking TradeCause = "WebhookBlocking"

	VirtualIPConflict      TradeCause = "VirtualIPConflict"
	VirtualIPOutsideSubnet TradeCause = "VirtualIPOutsideSubnet"
	VirtualIPRefused       TradeCause = "VirtualIPRefused"
	VirtualIPRetained      TradeCause = "VirtualIPRetained"
	NetworkUnavailable     TradeCause = "NetworkUnavailable"
	PodNetworkFailing      TradeCause = "PodNetworkFailing"
)

// Trade is the verdict on the whole site, as one server sees it.
type Trade struct {
	State TradeState `json:"state"`
	// Reasons are the problems, the most important one first. There is none with CanTrade.
	Reasons []TradeReason `json:"reasons,omitempty"`
	// Checks is how many trade checks the site declares.
	Checks int `json:"checks"`
	// Expiring are the owner's certificates that expire soon. They have no bearing on State.
	Expiring []expiry.Certificate `json:"expiring,omitempty"`
}

// TradeReason is one problem of the site.
type TradeReason struct {
	Cause  TradeCause `json:"cause"`
	Text   string     `json:"text"`
	Remedy string     `json:"remedy,omitempty"`
	// Names are the apps, checks or servers that Text is about.
	Names []string `json:"names,omitempty"`
	// Started is set with AppStopped if each of the apps has a pod whose containers have started. It is not sent.
	Started bool `json:"-"`
}

// Cause returns the most important problem, or the zero value.
func (t Trade) Cause() TradeReason {
	if len(t.Reasons) == 0 {
		return TradeReason{}
	}
	return t.Reasons[0]
}

// Text describes all problems in one line, or else what "can trade" rests on.
func (t Trade) Text() string {
	switch {
	case len(t.Reasons) > 0:
	case t.Checks == 0:
		return "its apps are running; it declares no trade check, so no request was tried"
	case t.Checks == 1:
		return "its trade check passes"
	default:
		return fmt.Sprintf("its %d trade checks pass", t.Checks)
	}
	text := t.Reasons[0].Text
	for _, r := range t.Reasons[1:] {
		text += "; " + r.Text
	}
	return text
}

// needsAttention reports whether the node must not be called OK. t may be nil.
func (t *Trade) needsAttention() bool {
	if t == nil {
		return false
	}
	for _, r := range t.Reasons {
		if r.Cause != NotAssessed && r.Cause != NoApps {
			return true
		}
	}
	return false
}

func (t *Trade) print(w io.Writer) {
	if t == nil {
		return
	}
	words := map[TradeState]string{CanTrade: "can trade", AtRisk: "at risk", CannotTrade: "cannot trade", TradeUnknown: "unknown"}
	_, _ = fmt.Fprintf(w, "site: %s: %s\n", words[t.State], t.Text()) // Print has no result
	if t.needsAttention() {
		_, _ = fmt.Fprintf(w, "Try: %s\n", t.Cause().Remedy)
	}
}
