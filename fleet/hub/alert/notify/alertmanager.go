package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

const (
	// RefreshEvery is how often an Alertmanager must get the firing alerts again, because it forgets them at a restart.
	RefreshEvery = time.Minute
	// alertLifetime is when an Alertmanager resolves an alert that the hub has stopped repeating. Its default of five
	// minutes would turn a hub's outage into good news.
	alertLifetime = 4 * time.Hour
	alertsPath    = "/api/v2/alerts"
)

// postableAlert is the type of that name in Alertmanager's API.
type postableAlert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL"`
}

// PostAlertmanager sends the state after the given messages in one request. An empty one shows that Alertmanager answers.
func (d *Destination) PostAlertmanager(ctx context.Context, messages []alert.Message, now time.Time) error {
	newest, alerts := map[string]alert.Message{}, []postableAlert{}
	for _, m := range messages {
		if m.Escalated { // the severity is a label, so the warning is another alert there
			warning := m
			warning.Event, warning.View.Severity = alert.Resolved, alertapi.Warning
			newest[m.View.ID+alertapi.Warning] = warning
		}
		newest[m.View.ID+m.View.Severity] = m
	}
	for _, key := range slices.Sorted(maps.Keys(newest)) {
		alerts = append(alerts, d.postable(newest[key], now))
	}
	body, err := json.Marshal(alerts)
	if err != nil {
		return fmt.Errorf("encode the alerts: %w", err)
	}
	to := d.url
	if !strings.HasSuffix(to.Path, alertsPath) {
		to = to.JoinPath(alertsPath)
	}
	return d.post(ctx, to, body, http.Header{})
}

var notInLabelNames = regexp.MustCompile(`[^a-zA-Z0-9_]`)

func (d *Destination) postable(m alert.Message, now time.Time) postableAlert {
	a := &m.View.Alert
	out := postableAlert{
		Labels: map[string]string{"alertname": a.Type, "severity": a.Severity, "alert_id": a.ID, "hub": d.hubURL, "site": a.Site, subjectLabel(a.Type, a.Subject): a.Subject},
		Annotations: map[string]string{
			"summary": a.Summary, "description": problemLines(a, alert.MessageProblems), "remedy": a.Remedy, "sites": strconv.Itoa(a.Sites),
		},
		StartsAt: a.Since, EndsAt: now.Add(alertLifetime), GeneratorURL: d.hubURL + a.Path,
	}
	for _, key := range slices.Sorted(maps.Keys(m.FirstLabels)) { // in order, because two keys may get the same name
		out.Labels["site_"+notInLabelNames.ReplaceAllString(key, "_")] = m.FirstLabels[key]
	}
	maps.DeleteFunc(out.Labels, func(_, value string) bool { return value == "" })
	if m.Event == alert.Resolved {
		out.EndsAt = m.At
	}
	if out.StartsAt.After(out.EndsAt) { // the hub's clock was set back, and Alertmanager would refuse the request
		out.StartsAt = out.EndsAt
	}
	return out
}

func subjectLabel(alertType, subject string) string {
	if alertType == alertapi.DiskFilling && strings.Contains(subject, "/") { // NAMESPACE/CLAIM
		return "volume"
	}
	switch alertType {
	case alertapi.NodeDown, alertapi.DiskFilling, alertapi.DiskFailing:
		return "node"
	case alertapi.CannotTrade, alertapi.TradeAtRisk, alertapi.SiteLost:
		return "cause"
	case alertapi.AppFailing, alertapi.AppWarning:
		return "app"
	case alertapi.DeviceAlarm, alertapi.DeviceFailing:
		return "device"
	case alertapi.RolloutHalted, alertapi.RolloutAwaitingApproval:
		return "rollout"
	case alertapi.RunHalted:
		return "run"
	case alertapi.HostUpdateHalted:
		return "host_update"
	}
	return "receiver"
}
