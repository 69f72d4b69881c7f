package hub

import (
	"context"
	"slices"

	"k8s.io/component-base/metrics"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/backup/selfbackup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/pkg/version"
)

type (
	// BackupSchedule configures the hub's own scheduled backups.
	BackupSchedule = selfbackup.Settings
	// BackupLocation is the directory or bucket of those.
	BackupLocation = selfbackup.Location
	// RestoreRequest says which of them is restored, and where to.
	RestoreRequest = selfbackup.RestoreRequest
)

// RestoreScheduled creates a data directory from a scheduled backup. siteBackups says, for people, what has become of
// the sites' backups.
func RestoreScheduled(ctx context.Context, q RestoreRequest) (m backup.Manifest, siteBackups string, err error) {
	return selfbackup.Restore(ctx, q)
}

// wireSelfBackup leaves p.selfBackup nil without a schedule.
func (h *Hub) wireSelfBackup(p *parts) (err error) {
	if h.cfg.BackupSchedule != nil {
		cfg := selfbackup.Config{
			Settings: *h.cfg.BackupSchedule, DataDir: h.cfg.DataDir, Program: version.Version, Identity: selfbackup.IdentityIn(h.sites),
			Database: h.cfg.Postgres != "", ImagesInBucket: h.imageBackend != nil,
			SiteBackupsElsewhere: h.imageBackend != nil || h.cfg.BackupDir != "", Log: h.log.With("component", "hub-backup"),
		}
		cfg.SiteBackups, cfg.SiteBackupsDir = p.siteBackups.Backend()
		if p.selfBackup, err = selfbackup.New(cfg); err != nil {
			return err
		}
	}
	return legacyregistry.CustomRegister(&backupCollector{own: p.selfBackup, sites: h.sites, leads: p.elector.Leads})
}

var (
	descBackupScheduled = describe("backup_scheduled", "1 if the hub has a schedule for its own backups. Only the leader reports on backups.")
	descBackupFailing   = describe("backup_failing", "1 if the last attempt at a scheduled backup of the hub has failed.")
	descBackupOverdue   = describe("backup_overdue", "1 if no scheduled backup of the hub has been completed for two intervals.")
	descBackupBytes     = describe("backup_bytes", "Size of the hub's newest scheduled backup, without the sites' backups.")
	descBackupTime      = describe("backup_timestamp_seconds", "When the newest complete backup began, or 0; for the part hub, and site-backups if those are copied.", "part")
	descBackupsLacking  = describe("sites_lacking_backup", "Sites whose last backup is missing or damaged at the hub.")
)

type backupCollector struct {
	metrics.BaseStableCollector
	own   *selfbackup.Service
	sites *sites.Store
	leads func() bool
}

// DescribeWithStability implements metrics.StableCollector.
func (c *backupCollector) DescribeWithStability(ch chan<- *metrics.Desc) {
	for _, d := range []*metrics.Desc{descBackupScheduled, descBackupFailing, descBackupOverdue, descBackupBytes, descBackupTime, descBackupsLacking} {
		ch <- d
	}
}

// CollectWithStability implements metrics.StableCollector.
func (c *backupCollector) CollectWithStability(ch chan<- metrics.Metric) {
	if !c.leads() {
		return
	}
	gauge := func(d *metrics.Desc, v int64, labels ...string) {
		ch <- metrics.NewLazyConstMetric(d, metrics.GaugeValue, float64(v), labels...)
	}
	one := map[bool]int64{true: 1}
	all, _ := c.sites.AllRemembered()
	var lacking int64
	for _, site := range all {
		lacking += one[!site.Status.Storage.MissingBackup().IsZero()]
	}
	gauge(descBackupsLacking, lacking)
	st := c.own.Status()
	if gauge(descBackupScheduled, one[st.Scheduled]); !st.Scheduled {
		return
	}
	gauge(descBackupFailing, one[st.Problem != ""])
	gauge(descBackupOverdue, one[st.Overdue])
	gauge(descBackupBytes, st.SizeBytes)
	gauge(descBackupTime, max(st.Last.Unix(), 0), "hub")
	if !slices.Contains(st.Omits, hubapi.OmitsSiteBackups) {
		gauge(descBackupTime, max(st.SiteBackups.Unix(), 0), hubapi.OmitsSiteBackups)
	}
}
