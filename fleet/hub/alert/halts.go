package alert

import (
	"net/url"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/prose"
)

// Halt is a run or a host update that its failures have stopped.
type Halt struct {
	Type   string // alertapi.RunHalted or alertapi.HostUpdateHalted
	Name   string
	Failed []Failure
}

// Failure is the cause at one site.
type Failure struct {
	Site, Text string
}

// IsHalt reports whether a type is that of a Halt. The Cause of such a finding is the name, or REGION/NAME at a parent.
func IsHalt(alertType string) bool {
	return alertType == alertapi.RunHalted || alertType == alertapi.HostUpdateHalted
}

// AppendHalt appends one finding for each failed site, so that grants and the selectors of Receivers apply.
func AppendHalt(found []Finding, halt Halt, siteNamed func(string) (*api.Site, bool)) []Finding {
	f := Finding{Key: Key{Type: halt.Type, Subject: halt.Name}, Cause: halt.Name, Critical: true, Text: haltNoun(halt.Type) + " " + halt.Name + " has halted"}
	before := len(found)
	for _, failure := range halt.Failed {
		if site, ok := siteNamed(failure.Site); ok {
			at := f
			at.Site, at.Labels = site.Name, site.Labels
			at.Text = withCause(haltNoun(halt.Type)+" "+halt.Name+" failed here and has halted", failure.Text)
			found = append(found, at)
		}
	}
	if len(found) == before { // the failed sites have been deleted, or have recovered
		return append(found, f)
	}
	return found
}

func haltNoun(alertType string) string {
	if alertType == alertapi.RunHalted {
		return "run"
	}
	return "host update"
}

// describeHalt sets the summary, the remedy and the path.
func describeHalt(a *alertapi.Alert, cause string) {
	command, page, next := "host", "/ui/host-updates/", "Repair the sites, then resume or cancel the update."
	if a.Type == alertapi.RunHalted {
		command, page, next = "run", "/ui/runs/", "Then cancel the run, or resume it with a higher --max-failures."
	}
	name, where, flag := cause, "", ""
	a.Path = page + url.PathEscape(name)
	if region, inRegion, ok := strings.Cut(cause, "/"); ok {
		name, where, flag = inRegion, " in region "+region, " --region "+region
		a.Path = "/ui/regions/" + url.PathEscape(region)
	}
	a.Subject, a.Summary = name, haltNoun(a.Type)+" "+name+where+" has halted"
	if a.Sites > 0 {
		a.Summary += " after failing at " + prose.Count(a.Sites, "site")
	}
	a.Remedy = "`atoll fleet " + command + " show " + name + flag + "` lists the failures. " + next
}
