package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	contract "github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
)

func (e Env) fetch() *cli.Command {
	return &cli.Command{
		Name:      "fetch",
		Usage:     "download the site's snapshot from its newest backup, for `atoll snapshot restore`; needs no running server",
		ArgsUsage: "FILE",
		Description: "Reads the bucket of this node's snapshot-s3 setting, or a directory.\n\nExamples:\n\n" +
			"   sudo atoll backup fetch --key owner.txt site.atollsnap\n   sudo atoll backup fetch --key owner.txt --dir /mnt/backup site.atollsnap",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "key", Usage: "file with the owner's secret key, or with the site's snapshot key"},
			&cli.StringFlag{Name: "dir", Usage: "directory that was given to snapshot-copy", DefaultText: "the bucket"},
			&cli.StringFlag{Name: "repository", Usage: "ID of the repository, if the key opens several"},
			&cli.StringFlag{Name: "backup", Usage: "name of the backup", DefaultText: "the newest"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 || c.String("key") == "" {
				return wrong("the key or the file to write is missing", "run `atoll backup fetch --key owner.txt site.atollsnap`")
			}
			identities, err := snapshot.LoadIdentities(c.String("key"))
			if err != nil {
				return err
			}
			dest, err := e.destination(c)
			if err != nil {
				return err
			}
			key, err := chooseRepository(c.Context, dest, identities, c.String("repository"))
			if err != nil {
				return err
			}
			return e.fetchSnapshot(c, repository.Open(dest, key, ""))
		},
	}
}

func (e Env) destination(c *cli.Context) (contract.Destination, error) {
	if dir := c.String("dir"); dir != "" {
		return contract.Dir(filepath.Join(dir, contract.Subdirectory)), nil
	}
	in := config.NewInput(c, "", os.Environ(), os.Hostname)
	in.Args = nil // they are this command's own
	loaded, err := config.Load(in.AsService(config.ServiceFile))
	if err != nil {
		return nil, argument.Wrong(err)
	}
	dest, err := e.Bucket(loaded.Config)
	if dest == nil && err == nil {
		err = wrong("this node's settings name no bucket", "set snapshot-s3 in /etc/atoll/config.yaml as the site had it, or add --dir")
	}
	return dest, err
}

// chooseRepository never guesses between two: the newer one may be that of blank nodes that were started by mistake.
func chooseRepository(ctx context.Context, dest contract.Destination, identities []age.Identity, id string) (contract.Key, error) {
	objects, err := dest.List(ctx, id)
	if err != nil {
		return contract.Key{}, err
	}
	var key contract.Key
	var opened []string
	var refusal error
	for _, s := range contract.Summarize(objects) {
		if s.Backups == 0 {
			continue
		}
		k, err := keyOf(ctx, dest, identities, s.ID)
		if errors.Is(err, contract.ErrWrongKey) || errors.Is(err, contract.ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
			refusal = err
			continue
		} else if err != nil {
			return key, err
		}
		key, opened = k, append(opened, fmt.Sprintf("%s (newest backup %s)", s.ID, s.Newest.Format(time.RFC3339)))
	}
	switch {
	case len(opened) > 1:
		return key, wrong("the key opens several repositories: "+strings.Join(opened, ", "), "choose one with --repository ID")
	case len(opened) == 0 && refusal == nil:
		return key, remedy.Wrap(errors.New("the destination holds no backups"),
			"check snapshot-s3 or --dir, and --repository; `atoll fleet site backups fetch --from` reads a hub's copy")
	case len(opened) == 0:
		return key, refusal
	}
	return key, nil
}

func keyOf(ctx context.Context, dest contract.Destination, identities []age.Identity, id string) (contract.Key, error) {
	for _, identity := range identities {
		if site, ok := identity.(*age.X25519Identity); ok && contract.DeriveKey(site).ID() == id {
			return contract.DeriveKey(site), nil
		}
	}
	sealed, err := repository.SealedTicket(ctx, dest, id)
	if err != nil {
		return contract.Key{}, err
	}
	ticket, err := contract.OpenTicket(sealed, identities)
	if err == nil && ticket.Key.ID() != id {
		err = fmt.Errorf("%w: the ticket in repository %s belongs to another", contract.ErrDamaged, id)
	}
	return ticket.Key, err
}

func (e Env) fetchSnapshot(c *cli.Context, repo *repository.Repository) (err error) {
	var b repository.Backup
	if name := c.String("backup"); name != "" {
		b, err = repo.Read(c.Context, name)
	} else {
		b, err = repo.Newest(c.Context, time.Time{})
	}
	if err != nil {
		return err
	} else if b.Snapshot == nil {
		return remedy.Wrap(fmt.Errorf("backup %s has no snapshot", b.Name), "use a snapshot file of the site; its volumes are restored all the same")
	}
	file, err := os.OpenFile(c.Args().First(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return remedy.Wrap(err, "name a file that does not exist yet")
	}
	err = errors.Join(file.Truncate(b.Snapshot.SizeBytes), repo.Restore(c.Context, *b.Snapshot, file), file.Close())
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	fmt.Fprintf(e.Out, "Backup %s holds:\n", b.Name)
	for _, part := range b.Contents() {
		if part.Stream != repository.AttachmentStream {
			fmt.Fprintf(e.Out, "  %s, taken %s (%s ago)\n",
				strings.TrimPrefix(part.Stream, "claim/"), part.Taken.Format(time.RFC3339), time.Since(part.Taken).Round(time.Second))
		}
	}
	fmt.Fprintf(e.Err, "Restore the site with: atoll snapshot restore --key %s %s\n", c.String("key"), file.Name())
	return nil
}
