package alert

import (
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// nodeDelay outlasts the seconds for which a kubelet is not ready when atoll restarts.
	nodeDelay = 20 * time.Second
	// startDelay applies while a site reports no ready node: the site is being installed, or its power has returned.
	startDelay = 5 * time.Minute
	// appDelay outlasts the move of a pod from a dead node.
	appDelay = time.Minute
	// meteredDelay outlasts the daily reconnect of a DSL line.
	meteredDelay = time.Minute
	// lostAfter applies to a site without spec.network.mayBeAwayFor.
	lostAfter = 5 * time.Minute
	// reconnectGrace exceeds the longest pause between a site's attempts to connect, and the time that a site takes to
	// notice a dead hub.
	reconnectGrace = 16 * time.Minute
	// startGrace is for sites that were already away when the hub started.
	startGrace = time.Minute

	// At diskWarningPercent the kubelet deletes unused images, for which diskDelay leaves time. At diskCriticalPercent
	// it evicts pods.
	diskWarningPercent  = 90
	diskCriticalPercent = 95
	diskDelay           = 6 * time.Minute
	// systemWarningPercent leaves the 6 GiB of a stick-installed node room for one more kernel.
	systemWarningPercent = 85

	// CertificateMargin is the validity below which a certificate is overdue. Sites renew with 30 days left.
	CertificateMargin = 21 * 24 * time.Hour
	// renewalGrace lets a site that returns after months renew its certificate.
	renewalGrace = 2 * time.Hour

	// maxAppsPerSite bounds the state of a fleet on which everything fails.
	maxAppsPerSite = 10
)

// Site is what the hub knows of one site.
type Site struct {
	*api.Site
	// FailingApps are those for which Fails is true, by name.
	FailingApps []FailingApp
	// CertificateExpires may be zero if the certificate is valid for longer than CertificateMargin.
	CertificateExpires time.Time
}

// FailingApp is an app's status, with its text reduced to what is the same at all sites.
type FailingApp struct {
	wire.AppStatus
	Cause string
}

// Fails reports whether an app in this state deserves an alert.
func Fails(state wire.State) bool {
	return state == wire.StateDegraded || state == wire.StateFailed || state == wire.StateRolledBack
}

// AppendSite appends what is wrong with a site. hubStarted is when this hub began to lead.
func AppendSite(found []Finding, site Site, hubStarted, now time.Time) []Finding {
	st := &site.Status
	if st.Phase != api.PhaseConnected && st.Phase != api.PhaseAway {
		return found
	}
	first := len(found)
	found = appendNodes(found, st, now)
	found = appendApps(found, site.FailingApps)
	found = appendVolumes(found, st.Storage)
	found = appendBackups(found, st.Storage, now)
	if text := st.BackupLink(); text != "" {
		found = append(found, Finding{Key: Key{Type: alertapi.UplinkMetered}, Text: text, Since: timeOf(st.Link.Since), Delay: meteredDelay})
	}
	if text := site.PlainData(); text != "" { // a new node reports its encryption a moment after it joins
		found = append(found, Finding{Key: Key{Type: alertapi.DataUnencrypted}, Text: text, Delay: nodeDelay})
	}
	found = appendDevices(found, st.Devices)
	if expires := site.CertificateExpires; !expires.IsZero() && expires.Sub(now) < CertificateMargin {
		found = append(found, Finding{
			Key: Key{Type: alertapi.CertificateOverdue}, Text: "the site's certificate " + expiry(expires, now),
			Since: expires.Add(-CertificateMargin), NotBefore: timeOf(st.Since).Add(renewalGrace), Critical: expires.Sub(now) < CertificateMargin/3,
		})
	}
	if st.Phase == api.PhaseAway {
		for i := first; i < len(found); i++ {
			found[i].Stale = true
		}
		found = append(found, lost(site.Site, hubStarted, now))
	}
	found = appendVerdict(found, site.Site, now)
	excuse(found[first:], st, now)
	for i := first; i < len(found); i++ {
		found[i].Site, found[i].Labels = site.Name, site.Labels
	}
	return found
}

func lost(site *api.Site, hubStarted, now time.Time) Finding {
	st := &site.Status
	f := Finding{Key: Key{Type: alertapi.SiteLost}, Critical: true, Since: timeOf(st.Since), Delay: lostAfter, Text: "the site is offline"}
	if allowed := site.Spec.Network.MayBeAwayFor; allowed != nil && allowed.Duration > 0 {
		f.Delay = allowed.Duration
	}
	switch {
	case st.HubDisconnected:
		f.NotBefore = latest(f.Since, hubStarted).Add(reconnectGrace)
	case f.Since.Before(hubStarted):
		f.NotBefore = hubStarted.Add(startGrace)
	}
	switch t := st.Verdict(now); {
	case st.Refused(now) != nil:
		f.Text, f.Remedy = st.Refusal.Text, st.Refusal.Remedy
	case t.Current() && t.Cause == wire.CauseNoQuorum:
		// Still sent, for receivers that take only this type. The subject makes the loss of the last server a new alert.
		f.Subject, f.Text, f.Remedy = t.Cause, "the site has no quorum, and only its server "+t.Server+" reaches the hub", t.RemedyFor(site.Name)
	case statustext.IsVouch(st.Uplink): // another node has vouched for the site, which still trades
		f.Text, f.Critical = st.Uplink, false
	case len(st.Nodes) == 1:
		f.Text = "the site's only node, " + st.Nodes[0].Name + ", is offline"
	}
	return f
}

func appendNodes(found []Finding, st *api.SiteStatus, now time.Time) []Finding {
	for i := range st.Nodes {
		n := &st.Nodes[i]
		if !n.Ready {
			found = append(found, nodeDown(n, st, now))
		}
		if n.DiskFault != "" {
			found = append(found, Finding{Key: Key{Type: alertapi.DiskFailing, Subject: n.Name}, Text: "on node " + n.Name + ", " + n.DiskFault})
		}
		if f := diskFilling(n); f.Text != "" {
			found = append(found, f)
		}
	}
	return found
}

const systemDiskRemedy = "Free space in that file system, or host updates and upgrades will fail. " +
	"A host update with the command `apt` removes old kernels."

// diskFilling returns one finding for all of a node's file systems. Its text is empty if they have room.
func diskFilling(n *api.SiteNode) Finding {
	f := Finding{Key: Key{Type: alertapi.DiskFilling, Subject: n.Name}, Delay: diskDelay, Stale: !n.Ready}
	var texts []string
	switch {
	case n.DiskPressure:
		texts = append(texts, "the disk of node "+n.Name+" is so full that pods are evicted")
	case n.DiskPercent >= diskWarningPercent:
		texts = append(texts, fmt.Sprintf("the disk of node %s is %d%% full", n.Name, n.DiskPercent))
	default:
		f.Remedy = systemDiskRemedy
	}
	if n.RootPercent >= systemWarningPercent {
		texts = append(texts, fmt.Sprintf("the root file system of node %s is %d%% full", n.Name, n.RootPercent))
	}
	if n.BootPercent >= systemWarningPercent {
		texts = append(texts, fmt.Sprintf("/boot of node %s is %d%% full", n.Name, n.BootPercent))
	}
	f.Text = strings.Join(texts, "; ")
	if n.DiskPressure || max(n.DiskPercent, n.RootPercent, n.BootPercent) >= diskCriticalPercent {
		f.Critical, f.Delay = true, 0
	}
	return f
}

const lockedRemedy = "Run `sudo atoll status` on each locked node, which says what the unlock waits for. " +
	"If the node's TPM was cleared, use `atoll fleet site unlock`."

func nodeDown(n *api.SiteNode, st *api.SiteStatus, now time.Time) Finding {
	f := Finding{
		Key: Key{Type: alertapi.NodeDown, Subject: n.Name}, Critical: true, Since: timeOf(n.Since), Delay: startDelay,
		Text: fmt.Sprintf("node %s is down (%d of %d nodes ready)", n.Name, st.ReadyNodes(), len(st.Nodes)),
	}
	if n.Locked {
		f.Text += ": its encrypted disk is locked"
		f.Remedy = lockedRemedy
	}
	var firstReady time.Time
	for i := range st.Nodes {
		if other := &st.Nodes[i]; other.Ready && (f.Delay == startDelay || timeOf(other.Since).Before(firstReady)) {
			firstReady, f.Delay = timeOf(other.Since), nodeDelay
		}
	}
	// Nodes that start together do not become ready in the same second. A site's clock may be far ahead.
	if firstReady.Before(now.Add(nodeDelay)) {
		f.NotBefore = firstReady.Add(nodeDelay)
	}
	return f
}

func appendApps(found []Finding, apps []FailingApp) []Finding {
	for i := range apps[:min(len(apps), maxAppsPerSite)] {
		a := &apps[i]
		verb, text := " is failing", a.Text
		if a.State == wire.StateRolledBack {
			status := statustext.Parse(text)
			status.Rollback = wire.NoRollback // the verb says so
			verb, text = " was rolled back", status.Format()
		}
		found = append(found, Finding{
			Key: Key{Type: alertapi.AppFailing, Subject: a.Name}, Critical: a.State != wire.StateRolledBack, Since: a.Since, Delay: appDelay,
			Text: withCause("app "+a.Name+verb, text), Cause: withCause(a.Name, a.Cause),
		})
	}
	if more := len(apps) - maxAppsPerSite; more > 0 {
		found = append(found, Finding{
			Key: Key{Type: alertapi.AppFailing}, Critical: true, Since: apps[maxAppsPerSite].Since, Delay: appDelay,
			Text: prose.Count(more, "more app") + " failing",
		})
	}
	return found
}

// backupProblem begins a SiteStorage.Problem that is about backups. A site reports one problem, a volume's first.
const backupProblem = "backups: "

func appendBackups(found []Finding, storage *api.SiteStorage, now time.Time) []Finding {
	if storage == nil || storage.Problem == "" {
		return found
	}
	f := Finding{Key: Key{Type: alertapi.BackupOverdue}, Delay: time.Minute}
	if text, ok := strings.CutPrefix(storage.Problem, backupProblem); ok {
		f.Text = text
		if strings.HasPrefix(storage.Problem, hubapi.DamagedBackupProblem) { // at once, or the repair would hide a failing disk
			f.Cause, f.Delay, f.Remedy = causeDamaged, 0, damagedBackupRemedy
		}
		return append(found, f)
	}
	if !storage.MissingBackup().IsZero() {
		f.Text = "the site's last backup is missing or damaged at the hub"
		return append(found, f)
	}
	// A volume's problem hides the site's own verdict. The times of backups arrive up to ten minutes late.
	allowed := 2*time.Duration(storage.BackupSeconds)*time.Second + 10*time.Minute
	for i := range storage.Volumes {
		if v := &storage.Volumes[i]; storage.BackupSeconds > 0 && v.LastBackup != nil && now.Sub(v.LastBackup.Time) > allowed {
			f.Text = fmt.Sprintf("backups are overdue for %s (last %s)", v.Claim, v.LastBackup.UTC().Format(time.RFC3339))
			return append(found, f)
		}
	}
	return found
}

func expiry(expires, now time.Time) string {
	verb := "expires"
	if expires.Before(now) {
		verb = "expired"
	}
	return "was not renewed and " + verb + " on " + expires.UTC().Format(time.DateOnly)
}

func withCause(text, cause string) string {
	if cause == "" {
		return text
	}
	return text + ": " + cause
}

func timeOf(t *metav1.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.Time
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
