// Package trade decides whether a site can trade, and runs the site's trade checks.
//
// Decide is the only place where the verdict is made. `atoll status` and the status page call it on their own server,
// and the hub gets its result from the leader, or from each server while there is none. Nothing is stored.
package trade

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// Facts are what one server knows of its site.
type Facts struct {
	NoQuorum bool
	// ExpectedServers is how many servers the site is meant to have. Servers may be fewer: a removed one is not listed.
	ExpectedServers int
	Servers         []Server
	// Unlisted says why Apps and Volumes are not known; empty if they are.
	Unlisted string
	Apps     []App
	Volumes  []volumeapi.Volume
	Claims   []corev1.PersistentVolumeClaim
	Backups  *volumeapi.Problem
	// Unsaved are the claims with data at a site whose fleet has neither turned backups on nor declined them.
	Unsaved []string
	// Local are the claims that are local only by default, and Enrolled says that a fleet's command moves them.
	Local    []string
	Enrolled bool
	// MigratingOn is the server that has stopped an app to move its claim.
	MigratingOn string
	// Restoring is set if the claim moves to restored content.
	Restoring bool
	// Checks has an entry for each declared check.
	Checks     []Result
	Hardware   Hardware
	VirtualIP  VirtualIP
	Networks   Networks
	PodNetwork PodNetwork
	// ForwardingFaults holds each ForwardingFault by server.
	ForwardingFaults map[string]string
	// Breaches holds, by app of the fleet, its breached metric rules with their figures.
	Breaches map[string][]string
	Restarts RestartRisk
	// DiskOverloads holds, by node, the pods that have lately filled or saturated its disk.
	DiskOverloads map[string]string
	Webhooks      []Webhook
	// NodesDown are the servers and agents that have stopped reporting.
	NodesDown []string
	// Released are the apps of the fleet that a release has changed recently.
	Released []string
}

// Server is a server that belongs to the site.
type Server struct {
	Name     string
	Working  bool
	Learner  bool // has no vote
	Locked   bool // runs, and waits for the key of its encrypted disk
	Sickness Sickness
}

// reason is a problem, and whether it stops the trade.
type reason struct {
	status.TradeReason
	stops bool
}

// Decide returns the verdict. Causes come before what follows from them: a lost quorum, then volumes, apps and checks.
func Decide(f Facts) status.Trade {
	reasons := slices.Concat(f.addressFaultReasons(), f.Networks.reasons(), f.webhookReasons(true), f.overloadReasons())
	reasons = slices.Concat(reasons, f.volumeReasons(), f.spaceReasons())
	reasons = slices.Concat(reasons, f.podNetworkReasons(), f.appReasons(), f.checkReasons(), f.webhookReasons(false), f.breachReasons())
	// A missing server explains a missing copy, and a lost quorum explains everything.
	reasons = slices.Concat(f.Hardware.powerReasons(), f.sicknessReasons(), f.serverReasons(), f.voterReasons(), reasons, f.Restarts.reasons())
	reasons = slices.Concat(reasons, f.backupReasons(), f.Hardware.faultReasons(), f.forwardingReasons(), f.retainedReasons(), f.unsavedReasons())
	reasons = append(f.withMigration(reasons), f.localReasons()...)
	stops := slices.ContainsFunc(reasons, func(r reason) bool { return r.stops })
	slices.SortStableFunc(reasons, func(a, b reason) int { return cmp.Compare(a.rank(), b.rank()) })

	verdict := status.Trade{State: status.CanTrade, Checks: len(f.Checks)}
	for _, r := range reasons {
		verdict.Reasons = append(verdict.Reasons, r.TradeReason)
	}
	switch doubt, doubtful := f.doubt(); {
	case stops:
		verdict.State = status.CannotTrade
	case doubtful:
		verdict.State, verdict.Reasons = status.TradeUnknown, append(verdict.Reasons, doubt)
	case len(reasons) > 0:
		verdict.State = status.AtRisk
	}
	return verdict
}

func (r reason) rank() int {
	switch {
	case r.Cause == status.NoQuorum:
		return 0
	case r.stops, r.Cause == status.ServerUnfit: // a sick server explains the failing checks
		return 1
	}
	return 2
}

// doubt says why it is not known that the site trades.
func (f Facts) doubt() (status.TradeReason, bool) {
	const again = "check again in a minute; `sudo atoll status` on a server says what it waits for"
	if f.Unlisted != "" {
		return status.TradeReason{Cause: status.NotAssessed, Text: f.Unlisted, Remedy: again}, true
	}
	if i := slices.IndexFunc(f.Checks, func(r Result) bool { return r.Outcome == Untried }); i >= 0 {
		return status.TradeReason{Cause: status.NotAssessed, Text: "check " + f.Checks[i].Name + " has no result yet", Remedy: again}, true
	}
	if len(f.Checks) == 0 && !slices.ContainsFunc(f.Apps, func(a App) bool { return a.mayTrade() }) {
		return status.TradeReason{Cause: status.NoApps, Text: "no app for trading is installed"}, true
	}
	return status.TradeReason{}, false
}

func (f Facts) serverReasons() []reason {
	var working, down []string
	for _, s := range f.Servers {
		if s.Working || (s.Sickness.Moved && !s.Sickness.Silent && !f.NoQuorum) { // such a server has a reason of its own, and is not down
			working = append(working, s.Name)
		} else {
			down = append(down, s.Name)
		}
	}
	r := status.TradeReason{Cause: status.ServersMissing, Names: down}
	count := fmt.Sprintf("%d of %d servers %s", len(working), f.ExpectedServers, prose.Pick(len(working), "works", "work"))
	voters, votersDown := f.voters()
	switch {
	case f.NoQuorum && 2*len(votersDown) < len(voters):
		r.Cause, r.Text = status.NoQuorum, "no quorum: "+prose.List(working)+" answer, but agree on no leader"
		r.Remedy = "if this lasts, check the switch and the servers' disks; `sudo atoll status` on each server says more"
	case f.NoQuorum:
		r.Cause, r.Text = status.NoQuorum, "no quorum: only "+prose.List(working)+prose.Pick(len(working), " runs", " run")
		if len(voters) < len(f.Servers) {
			down, r.Names = votersDown, votersDown
			r.Text = "no quorum: " + prose.List(down) + prose.Pick(len(down), " is", " are") + " down, and " + onlyVote(voters)
		}
		r.Remedy = "check the power and the cables of " + prose.List(down) + "; if they run, check the switch and the cable of " +
			prose.List(working) + "; if they are lost for good, recover the quorum with " +
			"`atoll fleet site recover`, or with `atoll member recover` on the survivor"
	case len(working) >= f.ExpectedServers:
		return nil
	case len(down) > 0:
		r.Text = count + ": " + prose.List(down) + prose.Pick(len(down), " is down", " are down")
		r.Remedy = "check the power and the cable of " + prose.List(down) + ", and replace a machine that does not start"
	case f.lacksVoters():
		return nil // voterReasons asks for the missing server
	default:
		r.Text = fmt.Sprintf("%s: the site lacks %d", count, f.ExpectedServers-len(working))
		r.Remedy = "add servers with the token that `sudo atoll token site` prints; if fewer are intended, set spec.trade.servers in the SiteSettings"
	}
	return []reason{{TradeReason: f.withLocked(r)}}
}

// withLocked corrects the advice for servers that are locked: their power and cables are fine, and a recovery or a
// replacement would discard them.
func (f Facts) withLocked(r status.TradeReason) status.TradeReason {
	var locked, others []string
	for _, name := range r.Names {
		if slices.ContainsFunc(f.Servers, func(s Server) bool { return s.Name == name && s.Locked }) {
			locked = append(locked, name)
		} else {
			others = append(others, name)
		}
	}
	if len(locked) == 0 {
		return r
	}
	r.Text += "; " + prose.List(locked) + prose.Pick(len(locked), " has a locked disk", " have locked disks")
	r.Remedy = "run `sudo atoll status` on " + prose.List(locked) + ", which says what the unlock waits for"
	if len(others) > 0 {
		r.Remedy += "; check the power and the cables of " + prose.List(others)
	}
	return r
}

// blocked reports whether one of the app's volumes takes no writes. Its pod may well be ready meanwhile.
func (f Facts) blocked(app App) bool {
	return f.outOfSpace(app) || slices.ContainsFunc(f.Volumes, func(v volumeapi.Volume) bool {
		return v.State == volumeapi.Unavailable && slices.Contains(app.Claims, v.Namespace+"/"+v.Claim)
	})
}

// essential reports whether the site cannot trade without an app that is down. Without labels and checks, that is so
// only when nothing is left that might do the trading.
func (f Facts) essential(app App) bool {
	works := func(a App) bool { return a.mayTrade() && a.Running && !f.blocked(a) }
	return app.Need == Needed || (app.Need == Unstated && len(f.Checks) == 0 && !slices.ContainsFunc(f.Apps, works))
}

func (f Facts) volumeReasons() (out []reason) {
	for _, v := range f.Volumes {
		if v.Claim == "" || (v.Problem == nil && (v.State == volumeapi.Healthy || v.State == volumeapi.Filling)) {
			continue
		}
		claim := v.Namespace + "/" + v.Claim
		r := reason{TradeReason: status.TradeReason{
			Cause: status.VolumeDegraded, Text: fmt.Sprintf("volume %s is %s", claim, v.State), Remedy: "see `sudo atoll volume list` on a server",
		}}
		if v.Problem != nil {
			r.Text, r.Remedy = r.Text+": "+v.Problem.Cause, cmp.Or(v.Problem.Remedy, r.Remedy)
		}
		if v.State == volumeapi.Unavailable {
			r.Cause = status.VolumeUnavailable
			r.stops = slices.ContainsFunc(f.Apps, func(a App) bool { return slices.Contains(a.Claims, claim) && f.essential(a) })
		}
		out = append(out, r)
	}
	slices.SortStableFunc(out, func(a, b reason) int { return cmp.Compare(b.Cause, a.Cause) }) // unavailable before degraded
	return out
}

func (f Facts) appReasons() (out []reason) {
	for _, essential := range []bool{true, false} {
		down := slices.DeleteFunc(slices.Clone(f.Apps), func(a App) bool { return a.Running || a.Need == NotNeeded || f.essential(a) != essential })
		if len(down) == 0 {
			continue
		}
		// An app that is merely not ready usually waits for the one whose cause is known.
		first := down[max(0, slices.IndexFunc(down, func(a App) bool { return a.Why != "" }))]
		r := status.TradeReason{Cause: status.AppStopped, Started: true}
		for _, a := range down {
			r.Names, r.Started = append(r.Names, a.Name), r.Started && a.Started
		}
		r.Text = prose.List(r.Names) + prose.Pick(len(down), " is not running", " are not running")
		// The kubelet takes a container that a low battery stops for the second time for one that keeps exiting.
		if first.Why != "" && !f.Hardware.LowBattery {
			r.Text += ": " + prose.Pick(len(down), "", first.Name+": ") + first.Why
		}
		r.Remedy = f.appRemedy(first)
		out = append(out, reason{r, essential})
	}
	return out
}

func (f Facts) checkReasons() (out []reason) {
	for _, c := range f.Checks {
		r := status.TradeReason{Names: []string{c.Name}, Remedy: f.checkRemedy()}
		switch c.Outcome {
		case Fails:
			r.Cause, r.Text = status.CheckFailed, "check "+c.Name+" fails: "+c.Error
		case Unsteady:
			r.Cause, r.Text = status.CheckUnsteady, "check "+c.Name+" fails now and then: "+c.Error
		default:
			continue
		}
		out = append(out, reason{r, c.Outcome == Fails})
	}
	return out
}

func (f Facts) backupReasons() []reason {
	if f.Backups == nil {
		return nil
	}
	return []reason{{TradeReason: status.TradeReason{
		Cause: status.BackupFailing, Text: "backups: " + f.Backups.Cause, Remedy: cmp.Or(f.Backups.Remedy, "see `sudo atoll backup list` on a server"),
	}}}
}

// unsavedReasons come last: such a state may last for months, and must hide neither a new problem nor a doubt.
func (f Facts) unsavedReasons() []reason {
	if _, doubtful := f.doubt(); doubtful || len(f.Unsaved) == 0 {
		return nil
	}
	return []reason{{TradeReason: status.TradeReason{
		Cause: status.NoBackups, Text: "backups are off, so the data of " + prose.Some(f.Unsaved, 3) + " would be lost with the site",
		Remedy: "set spec.backups in the SiteSettings, or annotate them with " + settings.BackupsAnnotation + "=" + settings.BackupsDeclined,
	}}}
}
