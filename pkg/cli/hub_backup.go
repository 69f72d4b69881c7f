package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func hubBackupFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "hub-backup", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP"},
			Usage: "directory or S3 bucket (https://ENDPOINT/BUCKET/PREFIX) for scheduled backups of the hub, with the sites' backups; " +
				"--datastore and --image-bucket are not included",
		},
		&cli.StringSliceFlag{
			Name: "hub-backup-recipient", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_RECIPIENT"},
			Usage: "age public key (age1...) to encrypt those backups to; required with --hub-backup",
		},
		&cli.DurationFlag{
			Name: "hub-backup-interval", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_INTERVAL"}, Value: 12 * time.Hour,
			Usage: "time between scheduled backups",
		},
		&cli.IntFlag{
			Name: "hub-backup-keep", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_KEEP"}, Value: 14,
			Usage: "number of scheduled backups to keep",
		},
		&cli.StringSliceFlag{
			Name: "hub-backup-skip", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_SKIP"},
			Usage: "what to leave out of scheduled backups: images or site-backups",
		},
		&cli.StringFlag{
			Name: "hub-backup-region", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_REGION"},
			Usage: "region of the bucket of --hub-backup; the default is to ask the storage",
		},
		&cli.StringFlag{
			Name: "hub-backup-credentials", EnvVars: []string{"ATOLL_HUB_HUB_BACKUP_CREDENTIALS"},
			Usage: "file with the keys for that bucket, in the format of ~/.aws/credentials; the default is AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
		},
	}
}

// hubBackupSchedule returns nil if none of the flags is set.
func hubBackupSchedule(c *cli.Context) *hub.BackupSchedule {
	if !slices.ContainsFunc(hubBackupFlags(), func(f cli.Flag) bool { return c.IsSet(f.Names()[0]) }) {
		return nil
	}
	return &hub.BackupSchedule{
		Location:   hub.BackupLocation{Address: c.String("hub-backup"), Region: c.String("hub-backup-region"), CredentialsFile: c.String("hub-backup-credentials")},
		Recipients: c.StringSlice("hub-backup-recipient"), Interval: c.Duration("hub-backup-interval"), Keep: c.Int("hub-backup-keep"),
		Skip: c.StringSlice("hub-backup-skip"),
	}
}

// scheduledRestoreFlags apply when --from is the destination of scheduled backups.
func scheduledRestoreFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "backup", Usage: "name of the scheduled backup, such as 20260301T080000Z", DefaultText: "the newest"},
		&cli.StringFlag{Name: "backup-dir", Usage: "directory that gets the sites' backups, as the hub's flag of that name"},
		&cli.BoolFlag{Name: "skip-site-backups", Usage: "do not restore the sites' backups"},
		&cli.StringFlag{Name: "from-region", Usage: "region of the bucket; the default is to ask the storage"},
		&cli.StringFlag{Name: "from-credentials", Usage: "file with the keys for the bucket, in the format of ~/.aws/credentials; the default is AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"},
	}
}

// restoreHub restores from a file or from scheduled backups. siteBackups says what has become of the sites' backups.
func restoreHub(c *cli.Context, s Streams, ids []age.Identity) (m backup.Manifest, siteBackups string, err error) {
	from := hub.BackupLocation{Address: c.String("from"), Region: c.String("from-region"), CredentialsFile: c.String("from-credentials")}
	if info, err := os.Stat(from.Address); from.IsBucket() || (err == nil && info.IsDir()) {
		if c.Bool("skip-site-backups") && c.IsSet("backup-dir") {
			return m, "", argument.Wrong(remedy.Wrap(errors.New("--skip-site-backups leaves nothing for --backup-dir"), "give only one of them"))
		}
		return hub.RestoreScheduled(c.Context, hub.RestoreRequest{
			From: from, Name: c.String("backup"), Identities: ids, DataDir: c.String("data-dir"),
			BackupDir: c.String("backup-dir"), SkipSiteBackups: c.Bool("skip-site-backups"), Progress: s.Err,
		})
	}
	in := s.In
	if from.Address != "-" {
		file, err := os.Open(from.Address)
		if err != nil {
			return m, "", err
		}
		defer func() { _ = file.Close() }() // only read
		in = file
	}
	for _, f := range scheduledRestoreFlags() {
		if name := f.Names()[0]; c.IsSet(name) {
			return m, "", argument.Wrong(remedy.Wrap(fmt.Errorf("--%s does not apply to a single file", name), "give --from the value of --hub-backup"))
		}
	}
	m, err = backup.Restore(c.Context, in, c.String("data-dir"), ids)
	return m, fmt.Sprintf("The sites' backups are not in this file: %s is missing. Copy that directory from the old hub before you start this one, "+
		"unless the backups are in --backup-dir or a bucket. Without it, no site can be restored until it has uploaded everything again.",
		filepath.Join(c.String("data-dir"), "backups")), err
}

// omittedFromFile is printed by `atoll hub backup`, which does not know the flags of the hub.
func omittedFromFile(skipImages bool) string {
	images := "images in an --image-bucket"
	if skipImages {
		images = "images"
	}
	return "Not included: the sites' volume backups, and " + images + ". Scheduled backups (atoll hub --hub-backup) include the sites' backups."
}
