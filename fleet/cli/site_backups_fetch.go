package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/claimfiles"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// ownerFlags let a command read backups without their site.
func ownerFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "key", Usage: "file with the owner's secret age key, to read the backups without the site; it does not leave this machine", TakesFile: true},
		&cli.StringFlag{Name: "from", Usage: "directory or https://ENDPOINT/BUCKET/PREFIX of the hub's scheduled backups, or of the site's own", DefaultText: "the hub", TakesFile: true},
		&cli.StringFlag{Name: "from-region", Usage: "region of that bucket"},
		&cli.StringFlag{Name: "from-credentials", Usage: "AWS credentials file for that bucket", TakesFile: true},
	}
}

// openBackups follows ownerFlags. With --from it needs no hub and no login.
func openBackups(c *cli.Context, site string) (*claimfiles.Backups, error) {
	if !wire.ValidName(site) {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not the name of a site", site), "see `%s --help`", c.Command.HelpName))
	}
	identities, err := ownerIdentities(c.String("key"), site)
	if err != nil {
		return nil, err
	}
	from, err := backupSource(c, site)
	if err != nil {
		return nil, err
	}
	return claimfiles.Open(c.Context, from, site, identities)
}

func backupSource(c *cli.Context, site string) (backup.Destination, error) {
	switch from := c.String("from"); {
	case from == "":
		h, err := connectHub(c)
		if err != nil {
			return nil, err
		}
		return h.BackupObjects(site), nil
	case strings.Contains(from, "://"):
		bucket, err := objects.Purpose{Title: "the bucket with the backups", Flag: "--from"}.OpenBucket(from, c.String("from-region"), c.String("from-credentials"))
		if err != nil {
			return nil, err
		}
		return claimfiles.In(c.Context, bucket, site)
	default:
		if _, err := os.Stat(from + "/."); err != nil {
			return nil, remedy.Wrap(err, "give --from the directory of --hub-backup; the file of a backup by hand holds no backups of sites")
		}
		return claimfiles.In(c.Context, objects.Dir(from), site)
	}
}

// forLaptop replaces the remedies that are meant for a site, or for other routes.
func forLaptop(err error) error {
	if errors.Is(err, backup.ErrRefused) {
		return remedy.Instead(err, "reading backups from the hub needs a login with the role admin at the site, at the site's own hub; --from needs none")
	}
	if _, broken := errors.AsType[*net.OpError](err); broken {
		return remedy.Instead(err, "check the connection, and run the command again; without the hub, give --from its scheduled backups")
	}
	return err
}

func siteBackupsFetch(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "fetch",
		Usage:     "copy a claim's files out of a backup to this machine, with the owner's key; the site may be off",
		ArgsUsage: "SITE NAMESPACE/CLAIM DIRECTORY",
		Description: "The files are as a power cut would have left them, so a database starts on them. This needs e2fsck and debugfs from\n" +
			"e2fsprogs, but no root, and for a moment twice the space. From the hub, it needs the role admin at the site.\n\n" +
			"Examples:\n\n   atoll fleet site backups fetch store-0421 shop/data-db-0 db --key owner.txt --backup 41-20260901T030000Z\n" +
			"   atoll fleet site backups fetch store-0421 shop/data-db-0 db --key owner.txt --from /mnt/hub-backups",
		Flags: hubFlags(append(ownerFlags(),
			&cli.StringFlag{Name: "backup", Usage: "name of the backup", DefaultText: "the newest that has the claim"},
			&cli.BoolFlag{Name: "image", Usage: "write the ext4 image as one file in place of the directory"},
		)...),
		Action: func(c *cli.Context) error { return forLaptop(fetchClaim(c, s)) },
	}
}

func fetchClaim(c *cli.Context, s Streams) error {
	site, to := c.Args().Get(0), c.Args().Get(2)
	namespace, name, _ := strings.Cut(c.Args().Get(1), "/")
	if c.NArg() != 3 || namespace == "" || name == "" || to == "" {
		return argument.Wrong(remedy.Wrap(errors.New("name a site, a claim and a new directory"),
			"atoll fleet site backups fetch store-0421 shop/data-db-0 db --key owner.txt"))
	}
	backups, err := openBackups(c, site)
	if err != nil {
		return err
	}
	claim, err := backups.Find(c.Context, c.String("backup"), namespace, name)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "Reading %s from backup %s; safe to interrupt.\n", prose.Bytes(claim.DataBytes), claim.Backup)
	write := claim.WriteFiles
	if c.Bool("image") {
		write = claim.WriteImage
	}
	if err := write(c.Context, to); err != nil {
		return err
	}
	_, err = fmt.Fprintf(s.Out, "%s holds claim %s/%s of %s as it was at %s.\n", to, namespace, name, site, claim.Taken.UTC().Format(time.RFC3339))
	return err
}
