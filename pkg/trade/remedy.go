package trade

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/prose"
)

// This file chooses the remedies of symptoms, which many causes can have. A remedy names a cause only if a fact points
// to it. Otherwise it says what was observed, and where to look next.

// Stuck is the step at which an app's pod does not get on.
type Stuck int

// The steps. The zero value is that of a pod that is on its way, or whose state says nothing.
const (
	_ Stuck = iota
	ScaledToZero
	NotCreated
	Unschedulable
	ImageMissing
	ConfigMissing
	// StartRefused is a container that has never run, and RestartRefused one that has run with the same spec.
	StartRefused
	RestartRefused
	Exits
	Unready
)

// WantsReleases reports whether a remedy may depend on Facts.Released.
func (f Facts) WantsReleases() bool {
	return len(f.Breaches)+len(f.appReasons())+len(f.checkReasons()) > 0
}

// undo returns the advice to take back those of the fleet's apps that a release has changed lately, or "".
func (f Facts) undo(apps ...string) string {
	apps = slices.DeleteFunc(slices.Clone(apps), func(app string) bool { return !slices.Contains(f.Released, app) })
	if len(apps) == 0 {
		return ""
	}
	return "; a release has recently changed " + prose.Some(apps, 3) + ", and `atoll fleet rollout undo` takes it back"
}

func (f Facts) appRemedy(a App) string {
	kubectl := func(verb string) string { return fmt.Sprintf("`kubectl -n %s %s %s`", a.Namespace, verb, a.Object) }
	if len(a.Nodes) > 0 && !slices.ContainsFunc(a.Nodes, func(node string) bool { return !slices.Contains(f.NodesDown, node) }) {
		return "its pod is on " + prose.List(a.Nodes) + prose.Pick(len(a.Nodes), ", which is", ", which are") + " down: check the power and the cable"
	}
	var remedy string
	switch a.Stuck {
	case RestartRefused: // whatever a release has changed did run
		return fmt.Sprintf("the container has run before, so delete its pod %s in namespace %s; if the new pod does not start either, run `sudo atoll status` on %s",
			a.Pod, a.Namespace, prose.List(a.Nodes))
	case ScaledToZero:
		remedy = "give it a replica, or remove its label " + NeedLabel
	case NotCreated:
		remedy = fmt.Sprintf("`kubectl -n %s get events` says why no pod is created", a.Namespace)
	case Unschedulable:
		if len(f.NodesDown) > 0 {
			return "no running node can take its pod: check the power and the cable of " + prose.List(f.NodesDown) + f.undo(a.FleetApp)
		}
		remedy = "give a node what the pod asks for, or let the pod ask for less"
	case ImageMissing:
		remedy = "correct the image's name, or bring the image to the site"
	case ConfigMissing:
		remedy = "create the object that the container needs, or correct the container's settings"
	case Exits:
		remedy = "read " + kubectl("logs --previous")
	case Unready:
		remedy = "its containers run, but are not ready: read " + kubectl("logs")
	default:
		if a.Pod != "" { // whose events name a volume that cannot be mounted, for example
			a.Object = "pod/" + a.Pod
		}
		remedy = "see " + kubectl("describe")
	}
	return remedy + f.undo(a.FleetApp)
}

// checkRemedy cannot know which app answers a check, so a release of any app counts.
func (f Facts) checkRemedy() string {
	const look = "make that request from the LAN, and read the log of the app behind it"
	stopped := slices.IndexFunc(f.Apps, func(a App) bool { return !a.Running && a.mayTrade() && f.essential(a) })
	switch {
	case stopped >= 0:
		return f.Apps[stopped].Name + " is not running: " + f.appRemedy(f.Apps[stopped])
	case len(f.NodesDown) > 0:
		return look + ", which may still wait for an answer from " + prose.List(f.NodesDown) + f.undo(f.Released...)
	}
	return look + f.undo(f.Released...)
}

func (f Facts) breachRemedy(app string) string {
	return "read the log of " + app + ", and check the services that it calls" + f.undo(app)
}

func (f Facts) podNetworkRemedy(nodes []string) string {
	filtered := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return len(f.PodNetwork.Firewalls[node]) == 0 && !f.PodNetwork.Faults[node].Firewall
	})
	if len(filtered) == 0 {
		return "test packets get no answer; `sudo atoll status` on " + prose.List(nodes) + " says what that node has observed"
	}
	tables := ""
	if names := f.PodNetwork.Firewalls[filtered[0]]; len(names) > 0 {
		tables = " (" + strings.Join(names, ", ") + ")"
	}
	return "check the host's firewall on " + prose.List(filtered) + tables + "; `sudo atoll status` there says more"
}
