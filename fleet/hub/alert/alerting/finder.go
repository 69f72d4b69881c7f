package alerting

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// certificatesEvery is how often the expiry dates are read, which takes one row per site.
const certificatesEvery = 10 * time.Minute

var errStarting = errors.New("the hub is starting")

// finder collects the findings of a pass. For a site whose apps work it reads only memory.
type finder struct {
	cfg     Config
	started time.Time
	front   front

	lastFound int
	troubled  map[*api.Site]troubledApps // a site that changes gets a new pointer

	certificatesAt time.Time
	hubExpires     time.Time
	siteExpires    map[string]time.Time // of the certificates that are nearly overdue
}

// troubledApps are the apps of a site that deserve an alert.
type troubledApps struct {
	failing []alert.FailingApp
	warned  []wire.AppStatus
}

func (f *finder) find(ctx context.Context, receivers []*api.Receiver, sources *[]*api.Source, now time.Time) ([]alert.Finding, error) {
	rollouts, ok := f.cfg.Rollouts()
	halts, loaded := f.cfg.Halts()
	if !ok || !loaded || sources == nil {
		return nil, errStarting
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := f.readCertificates(ctx, now); err != nil {
		return nil, err
	}
	found := make([]alert.Finding, 0, f.lastFound+f.lastFound/8)
	var err error
	all, _ := f.cfg.Sites.AllRemembered()
	troubled, causes := make(map[*api.Site]troubledApps, len(f.troubled)), map[string]string{}
	for _, site := range all {
		if sites.RegionOf(site) != "" { // its region finds what is wrong
			continue
		}
		apps, cached := f.troubled[site]
		if site.Status.Apps.Failed+site.Status.Apps.Warned > 0 && !site.Status.Recovery.AppsStopped() {
			if !cached {
				if apps, err = f.readApps(ctx, site.Name, causes); err != nil {
					return nil, err
				}
			}
			troubled[site] = apps
		}
		found = alert.AppendSite(found, alert.Site{Site: site, FailingApps: apps.failing, CertificateExpires: f.siteExpires[site.Name]}, f.started, now)
		found = alert.AppendWarnings(found, site, apps.warned)
		found = alert.AppendCertificates(found, site, now)
	}
	for _, halt := range halts {
		found = alert.AppendHalt(found, halt, f.cfg.Sites.Remembered)
	}
	if f.cfg.Regions != nil {
		if found, err = f.cfg.Regions(ctx, found); err != nil {
			return nil, err
		}
	}
	f.troubled, f.lastFound = troubled, len(found)

	hub := alert.Hub{CertificateExpires: f.hubExpires, Rollouts: rollouts, Receivers: receivers, Sources: *sources, Backup: f.cfg.HubBackup()}
	hub.Expiring = f.front.expiring(f.cfg, f.hubExpires, now)
	var disk syscall.Statfs_t
	if syscall.Statfs(f.cfg.DataDir, &disk) == nil {
		hub.DiskBytes, hub.FreeBytes = int64(disk.Blocks)*disk.Bsize, int64(disk.Bavail)*disk.Bsize
	}
	return alert.AppendHub(found, hub, now), nil
}

// Findings returns all that is wrong now.
func (s *Service) Findings(ctx context.Context) ([]alert.Finding, error) {
	receivers, _, _ := s.receivers.get()
	s.finding.Lock()
	defer s.finding.Unlock()
	return s.finder.find(ctx, receivers, s.sources.Load(), time.Now())
}

// readApps reads a site's apps. causes remembers the texts of this pass, because dashboard.Cause is slow.
func (f *finder) readApps(ctx context.Context, site string, causes map[string]string) (out troubledApps, err error) {
	apps, err := f.cfg.Sites.Apps(ctx, site)
	if err != nil {
		return out, fmt.Errorf("read the apps of site %s: %w", site, err)
	}
	for _, app := range apps {
		if app.Warning() != "" {
			out.warned = append(out.warned, app)
			app = app.WithoutWarning()
		}
		if !alert.Fails(app.State) {
			continue
		}
		cause, known := causes[app.Text]
		if !known {
			cause = dashboard.Cause(app.Text, site)
			causes[app.Text] = cause
		}
		out.failing = append(out.failing, alert.FailingApp{AppStatus: app, Cause: cause})
	}
	return out, nil
}

func (f *finder) readCertificates(ctx context.Context, now time.Time) error {
	if now.Sub(f.certificatesAt) < certificatesEvery {
		return nil
	}
	bodies, err := f.cfg.Sites.Objects(ctx, sites.KindSite)
	if err != nil {
		return fmt.Errorf("read the sites' certificates: %w", err)
	}
	f.certificatesAt, f.siteExpires = now, map[string]time.Time{}
	for _, body := range bodies {
		var site enrol.Site // a site with a damaged row cannot connect, and is reported as lost
		if json.Unmarshal(body, &site) == nil && site.NotAfter.Sub(now) < alert.CertificateMargin+certificatesEvery {
			f.siteExpires[site.Name] = site.NotAfter
		}
	}
	if own, err := tls.LoadX509KeyPair(f.cfg.CertFile, f.cfg.CertFile); err == nil { // otherwise the last date stands
		f.hubExpires = own.Leaf.NotAfter
	}
	return nil
}
