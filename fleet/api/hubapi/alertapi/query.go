package alertapi

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/remedy"
)

// maxSelectorBytes limits Query.Selector.
const maxSelectorBytes = 4096

// Types lists the types of the alerts that can fire.
func Types() []string {
	return []string{
		CannotTrade, TradeAtRisk, NodeDown, SiteLost, AppFailing, AppWarning, RolloutHalted, RolloutAwaitingApproval, RunHalted,
		HostUpdateHalted, DiskFilling, DiskFailing, DataUnencrypted, VolumeDegraded, BackupOverdue, UplinkMetered, DeviceAlarm,
		DeviceFailing, CertificateOverdue, CertificateExpiring, ReceiverFailing, RegionLost, RegionFailing, SourceFailing,
	}
}

// Query narrows a list of alerts. The zero value takes all. Site and Selector also narrow the problems of each alert.
type Query struct {
	Site, Selector string
	Types          []string
	Severity       string
	Unacknowledged bool
}

// Values returns the query's parameters in a URL.
func (q Query) Values() url.Values {
	values := url.Values{}
	for key, value := range map[string]string{"site": q.Site, "sites": q.Selector, "severity": q.Severity} {
		if value != "" {
			values.Set(key, value)
		}
	}
	for _, t := range q.Types {
		values.Add("type", t)
	}
	if q.Unacknowledged {
		values.Set("unacknowledged", "true")
	}
	return values
}

// QueryOf is the reverse of Values.
func QueryOf(values url.Values) Query {
	return Query{
		Site: values.Get("site"), Selector: strings.Join(values["sites"], ","), Types: values["type"], Severity: values.Get("severity"),
		Unacknowledged: values.Get("unacknowledged") == "true",
	}
}

// Check refuses a query that could match nothing by mistake, and returns the parsed selector.
func (q Query) Check() (labels.Selector, error) {
	for _, t := range q.Types {
		if !slices.Contains(Types(), t) {
			return nil, remedy.Wrap(fmt.Errorf("there is no alert type %.80q", t), "use one of %s", strings.Join(Types(), ", "))
		}
	}
	if q.Severity != "" && q.Severity != Critical && q.Severity != Warning {
		return nil, remedy.Wrap(fmt.Errorf("there is no severity %.80q", q.Severity), "use critical or warning")
	}
	if len(q.Selector) > maxSelectorBytes {
		return nil, remedy.Wrap(fmt.Errorf("the selector has more than %d bytes", maxSelectorBytes), "give the sites a common label")
	}
	selector, err := labels.Parse(q.Selector)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the selector: %w", err), "write a label selector, such as region=south")
	}
	return selector, nil
}

// Takes applies the conditions that concern a whole alert.
func (q Query) Takes(a *Alert) bool {
	return (len(q.Types) == 0 || slices.Contains(q.Types, a.Type)) && (q.Severity == "" || q.Severity == a.Severity) &&
		(!q.Unacknowledged || a.Acknowledged == nil)
}
