package selfbackup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	parallelObjects = 8
	// restoredDir is where a hub looks for the sites' backups.
	restoredDir = "backups/"
)

// RestoreRequest says which scheduled backup is restored, and where to.
type RestoreRequest struct {
	From       Location
	Name       string // empty: the newest
	Identities []age.Identity
	DataDir    string
	// BackupDir gets the sites' backups. Empty: the data directory, if the hub had them there.
	BackupDir       string
	SkipSiteBackups bool
	// Progress gets a line for each long step.
	Progress io.Writer
}

// Restore creates a data directory whole or not at all. siteBackups says what has become of the sites' backups.
func Restore(ctx context.Context, q RestoreRequest) (m backup.Manifest, siteBackups string, err error) {
	from, err := q.From.open(objects.Purpose{Title: "the bucket with the hub's backups", Flag: "--from"})
	if err != nil {
		return m, "", err
	}
	all, err := from.archives(ctx)
	if err != nil {
		return m, "", fmt.Errorf("list the backups: %w", err)
	}
	i, err := choose(all, q.Name)
	if err != nil {
		return m, "", err
	}
	blob, err := from.Open(ctx, all[i].key())
	if err != nil {
		return m, "", fmt.Errorf("open backup %s: %w", all[i].name(), err)
	}
	defer func() { _ = blob.Close() }() // only read
	fmt.Fprintf(q.Progress, "restoring backup %s (%s), of %d kept\n", all[i].name(), prose.Bytes(all[i].sizeBytes), len(all))
	m, err = backup.RestoreWith(ctx, bufio.NewReaderSize(blob, 1<<20), q.DataDir, q.Identities, func(m backup.Manifest, work string) (err error) {
		siteBackups, err = q.restoreSites(ctx, from, m, work)
		return err
	})
	if errors.Is(err, backup.ErrDamaged) && i > 0 { // never by itself: an older backup undoes more revocations
		err = remedy.Instead(err, "restore the one before it with --backup %s", all[i-1].name())
	}
	return m, siteBackups, err
}

func choose(all []archive, name string) (int, error) {
	if len(all) == 0 {
		return 0, remedy.Wrap(errors.New("there are no scheduled backups at --from"), "give --from the value of --hub-backup, or the file of one backup")
	}
	if name == "" {
		return len(all) - 1, nil
	}
	var names []string
	for _, a := range all {
		names = append(names, a.name())
	}
	if i := slices.Index(names, strings.TrimSuffix(name, archiveSuffix)); i >= 0 {
		return i, nil
	}
	return 0, remedy.Wrap(fmt.Errorf("there is no backup %q", name), "choose one of %s", strings.Join(names, ", "))
}

func (q RestoreRequest) restoreSites(ctx context.Context, from store, m backup.Manifest, work string) (string, error) {
	const consequence = "Without them, no site can be restored until it has uploaded everything again."
	switch {
	case q.SkipSiteBackups:
		return "The sites' backups are NOT restored, as asked. " + consequence, nil
	case m.SiteBackupsElsewhere && q.BackupDir == "":
		return "The sites' backups are NOT restored, because the hub had them in --backup-dir or --image-bucket. If that storage is lost too, " +
			"restore again with --backup-dir DIRECTORY, and start the hub with that flag. " + consequence, nil
	}
	var st state
	if err := from.load(ctx, stateKey, &st); err != nil && !errors.Is(err, errMalformed) {
		return "", err
	}
	fmt.Fprintln(q.Progress, "copying the sites' backups; an interrupted restore can be run again")
	sites, sizeBytes, err := copySites(ctx, from, cmp.Or(q.BackupDir, work))
	restored := fmt.Sprintf("The backups of %s (%s) are restored", prose.Count(sites, "site"), prose.Bytes(sizeBytes))
	switch {
	case err != nil:
		return "", remedy.Wrap(fmt.Errorf("restore the sites' backups: %w", err), "remove the cause, or add --skip-site-backups")
	case sites == 0 && st.SiteBackups.IsZero():
		return "The sites' backups are NOT in this backup. Copy the directory backups from the old hub before you start this one. " + consequence, nil
	case sites == 0:
		return "The hub had no backups of sites.", nil
	case st.SiteBackups.IsZero():
		return restored + ", but the hub never finished copying them: some sites may have none.", nil
	case st.SiteBackups.Before(m.Created):
		return restored + ", but the hub last finished copying them at " + st.SiteBackups.Format(time.RFC3339) + ", before this backup.", nil
	}
	return restored + ", as of " + st.SiteBackups.Format(time.RFC3339) + ".", nil
}

// copySites takes all that the copy has, including what has expired at the hub: that may be what the hub had lost. The
// sites prune the rest with their next backup.
func copySites(ctx context.Context, from store, dir string) (sites int, sizeBytes int64, err error) {
	if _, err := os.Stat(dir + "/."); err != nil {
		return 0, 0, remedy.Wrap(err, "create or mount the directory of --backup-dir")
	}
	to := store{Store: objects.Dir(dir), spool: filepath.Join(dir, restoredDir, spoolDir)}
	if err := objects.MakeDirs(to.spool); err != nil {
		return 0, 0, err
	}
	names := map[string]bool{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelObjects)
	err = walkSites(ctx, from, copiesDir, func(site, name string, o objects.Info) error {
		names[site], sizeBytes = true, sizeBytes+o.Size
		group.Go(func() error {
			key := restoredDir + site + "/" + name
			if have, err := to.Stat(ctx, key); err == nil && have.Size >= o.Size {
				return nil
			}
			if err := to.copyFrom(ctx, from, o.Key, key); !errors.Is(err, errVanished) { // as in a drill, while the hub prunes
				return err
			}
			return nil
		})
		return nil
	})
	err = cmp.Or(group.Wait(), err) // a failed copy cancels the walk
	if len(names) == 0 {
		// An empty directory would make `cp -a old/backups DIR/backups` put the copy one level too deep.
		_, _ = os.Remove(to.spool), os.Remove(filepath.Dir(to.spool))
	}
	return len(names), sizeBytes, err
}
