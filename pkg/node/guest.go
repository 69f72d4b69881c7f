package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/devices"
	"github.com/atollhq/atoll/pkg/host/machine"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/security/appcerts"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/telemetry/nodemqtt"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// Host is what a guest may know and use of its server.
type Host struct {
	DataDir, NodeName string
	SiteName          string // as in the site token
	SiteToken         string // in full; a secret
	DatastoreSocket   string // speaks etcd's API
	// API is where the site's API answers as long as one of its servers does; the certificate has all rights.
	API, APIAuthority, APICertificate string
	// Leads tells whether this server leads the datastore, and in which term.
	Leads func() (term uint64, ok bool)
	// VirtualIP returns the site's virtual IP, or the zero address.
	VirtualIP func() netip.Addr
	// OfferPrograms takes the place from which programs of other versions come, by their SHA-256, and what tells whether it answers.
	OfferPrograms func(from func(sum string) rolling.Source, online func() bool)
	// Egress returns the proxy and the extra CAs in force.
	Egress func() egress.Policy
	// SettingsUnusable takes the reason why the site's settings do not work, or nil, for the status of the object.
	SettingsUnusable func(error)
	// OfferTime takes a clock outside the site, which is asked when no NTP server answers.
	OfferTime func(now func(context.Context) (time.Time, error))
	// OfferNotes takes what `atoll status` shows for information.
	OfferNotes func(notes func() []error)
	// OfferFailures takes, for the verdict, the reasons for which apps are rolled back.
	OfferFailures func(func(context.Context) []string)
	// OfferReleased takes, for the verdict's remedies, the apps that a release has changed recently.
	OfferReleased func(func(context.Context) []string)
	// OfferBreaches takes, for the verdict, the breached metric rules by app.
	OfferBreaches func(func(context.Context) map[string][]string)
	// OfferRestartRisk takes, for the verdict, which running pods could not start again.
	OfferRestartRisk func(func(context.Context) (text, remedy string))
	// OfferUpgradeGate takes what may postpone the site's ClusterVersion.
	OfferUpgradeGate func(rolling.Gate)
	// OfferTelemetryHub takes the hub as the destination of metrics and logs. Call it before the guest returns.
	OfferTelemetryHub func(ship.Hub)
	// OfferCertificateHub takes the hub as the issuer of the site's intermediate CA. Call it before the guest returns.
	OfferCertificateHub func(appcerts.Hub)
	// Sessions serves shells, tunnels and reboots that come from the hub.
	Sessions http.Handler
	// Audit writes to the node's log of connections between sites. Sessions have their own, which these would flood.
	Audit func(event string, facts ...any)
	// Trade says whether the site can trade, within a few seconds.
	Trade func(context.Context) status.Trade
	// Devices returns the site's devices, those with problems first.
	Devices func(context.Context) ([]devices.Twin, error)
	// PowerGate says why the site's power allows no change now, or returns "".
	PowerGate func() string
	// Operations says which operations change the site.
	Operations operation.Site
	// Uplink returns spec.uplink of the SiteSettings, or nil.
	Uplink func() *settings.Uplink
	// CheckTimeout returns the longest timeout among the trade checks.
	CheckTimeout func() time.Duration
	// HurryChecks makes all servers run the trade checks every second, for the next few seconds.
	HurryChecks func()
	// Requests reads what the ingress has counted on all nodes.
	Requests traffic.Reader
	// Uptime returns how long ago the machine has booted.
	Uptime func() (time.Duration, error)
	// HostUpdates returns the steps of host updates for one term as the leader.
	HostUpdates func() (hosts.Step, error)
	// Rekey replaces the site's keys.
	Rekey rekey.Site
	// Images puts images on the site's nodes.
	Images staging.Stager
	// Volumes are the site's replicated volumes; nil with an external datastore, as are the next three.
	Volumes api.Site
	Backups api.Backups
	// OfferBackupAttachment takes what is stored with each backup of the site.
	OfferBackupAttachment func(api.Attacher)
	// OfferBackupHub takes the hub as a destination of backups.
	OfferBackupHub func(api.BackupHub)
	Log            *slog.Logger
}

// Guest makes parts of a server that this package does not know, such as the agent of the fleet service, and says what troubles them.
type Guest func(Host) (parts []run.Component, troubles func() []error, err error)

// Invite adds guests to a server before it runs.
func (n *Node) Invite(g ...Guest) { n.guests = append(n.guests, g...) }

// addGuests adds the parts of guests. They start when the API answers, and again when they fail: no guest ends the server.
func (n *Node) addGuests(g *run.Group, site *siteServer, apiReady *run.Handle) error {
	var volumes api.Site
	if n.volumes != nil {
		volumes = n.volumes
		n.sessions.volumes.Store(&volumes)
	}
	var offers Host
	if backups := n.backups.Load(); backups != nil {
		offers = Host{Backups: backups, OfferBackupAttachment: backups.UseAttacher, OfferBackupHub: backups.UseHub}
	}
	forwarder := nodemqtt.Add(g, nodemqtt.Config{
		DataDir: n.cfg.DataDir, Settings: n.settings.Current, Leading: site.store.Leading, Peers: n.peers, Client: n.asKubelet, Health: &n.health, Log: n.log,
	})
	offerTelemetryHub := func(hub ship.Hub) { n.shipTelemetry(hub, site.store.Leading); forwarder.UseHub(hub) }
	for _, guest := range n.guests {
		parts, troubles, err := guest(Host{
			DataDir: n.cfg.DataDir, NodeName: n.cfg.NodeName, SiteName: site.token.Site(), SiteToken: site.token.Original().Full(), DatastoreSocket: n.paths.DatastoreSocket,
			API: n.proxyURL(), APIAuthority: pki.PathsIn(n.cfg.DataDir).ServerCA.Cert, APICertificate: n.paths.Admin, VirtualIP: n.vip.Get,
			Leads: site.store.Leading, Egress: n.egress, SettingsUnusable: site.settingsUnusable, OfferTime: n.upstream.UseHub, Log: n.log,
			Backups: offers.Backups, OfferBackupAttachment: offers.OfferBackupAttachment, OfferBackupHub: offers.OfferBackupHub,
			Trade: n.verdict.Verdict, PowerGate: n.ups.Gate, Volumes: volumes, Images: cmp.Or[staging.Stager](n.staging, n.stager), OfferNotes: func(notes func() []error) { n.advise(notes) },
			Rekey: &n.rekey, OfferTelemetryHub: offerTelemetryHub, Sessions: http.HandlerFunc(n.sessions.FromHub), Audit: n.auditFile("services.log"),
			HostUpdates: n.sessions.hosts.Lead, Uplink: func() *settings.Uplink { return n.settings.Current().Accepted.Spec.Uplink }, Devices: n.devices.List,
			CheckTimeout: n.verdict.CheckTimeout, HurryChecks: n.verdict.Hurry, Uptime: machine.Uptime, Operations: n.sessions.site, Requests: n.ingressCounts.ReadSite,
			OfferBreaches: n.verdict.UseBreaches, OfferRestartRisk: n.verdict.UseRestartRisk, OfferReleased: n.verdict.UseReleased,
			OfferUpgradeGate: func(gate rolling.Gate) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.upgradeGate = gate
			},
			OfferFailures: n.verdict.UseFailures, OfferCertificateHub: site.certificates.UseHub,
			OfferPrograms: func(from func(sum string) rolling.Source, online func() bool) {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.hubPrograms, n.hubOnline = from, online
			},
		})
		if err != nil {
			return fmt.Errorf("prepare a guest of this server: %w", err)
		}
		for _, p := range parts {
			g.Add(p, run.Needs(apiReady), run.Restartable())
		}
		n.trouble(troubles)
	}
	return nil
}
