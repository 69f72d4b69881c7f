package dashboardtest

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// List implements dashboard.Alerts with the dead nodes, failing apps and lost sites of the made-up fleet.
func (h *Hub) List(_ context.Context, sees func(map[string]string) bool) (alertapi.List, error) {
	var alerts []alertapi.Alert
	index := map[string]int{}
	for i := range h.sites {
		s := Site(i, h.began)
		key, a := h.alertOf(&s)
		if key == "" || (sees != nil && !sees(s.Labels)) {
			continue
		}
		if _, known := index[key]; !known {
			a.ID, a.Since = key, h.began.Add(-time.Duration(4+len(alerts)*37)*time.Minute)
			index[key], alerts = len(alerts), append(alerts, a)
		}
		group := &alerts[index[key]]
		group.Problems = append(group.Problems, alertapi.Problem{Site: s.Name, Text: h.outside(a.Summary)})
		group.Count, group.Sites = len(group.Problems), len(group.Problems)
	}
	list := alertapi.List{Alerts: []alertapi.Alert{}, Receivers: 2}
	for _, severity := range []string{alertapi.Critical, alertapi.Warning} {
		for _, a := range alerts {
			if a.Severity == severity {
				list.Alerts = append(list.Alerts, summarised(a))
			}
		}
	}
	return list, nil
}

// alertOf returns what is wrong with a site, and a key that sites with the same cause share.
func (h *Hub) alertOf(s *dashboard.Site) (key string, a alertapi.Alert) {
	h.mu.Lock()
	defer h.mu.Unlock()
	app, cause, _ := strings.Cut(s.Message, ": ")
	a = alertapi.Alert{Severity: alertapi.Critical, Type: alertapi.AppFailing, Remedy: "`atoll fleet why " + s.Name + "` gives the cause."}
	switch {
	case s.BoxesDown > 0, h.killed[s.Name]:
		a.Type, a.Summary = alertapi.NodeDown, "node n2 is down (2 of 3 nodes ready)"
		a.Remedy = "Have the machine's power and network cable checked. `atoll fleet site show " + s.Name + "` shows what still runs."
	case s.Health(h.began) == dashboard.Lost:
		a.Type, a.Summary = alertapi.SiteLost, "the site is offline"
		a.Remedy = "Look for a shared cause. `atoll fleet site list --phase Away` lists the sites."
	case s.RolledBack:
		a.Severity, a.Summary = alertapi.Warning, "app "+app+" was "+cause
	case s.AppsFailed > 0:
		a.Summary = "app " + app + " is failing: " + cause
	}
	return a.Summary, a
}

func summarised(a alertapi.Alert) alertapi.Alert {
	a.Path = "/ui/alerts"
	switch {
	case a.Count == 1:
		a.Summary, a.Path = a.Problems[0].String(), "/ui/sites/"+a.Problems[0].Site
	case a.Type == alertapi.NodeDown:
		a.Summary = fmt.Sprintf("%d nodes are down at %[1]d sites", a.Count)
	case a.Type == alertapi.SiteLost:
		a.Summary = fmt.Sprintf("%d sites are offline", a.Count)
	default:
		a.Summary = strings.Replace(a.Summary, ": ", fmt.Sprintf(" at %d sites: ", a.Count), 1)
	}
	return a
}
