// Package snapshot is the command `atoll snapshot`: a site saved in one encrypted file, and restored from one.
package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/version"
)

// Streams are where the command writes.
type Streams struct{ Out, Err io.Writer }

// Sockets are where a running server answers: its datastore, and its page of status.
type Sockets struct{ Datastore, Status string }

// ErrProblems is returned by a check that found a damage and has told it.
var ErrProblems = errors.New("problems found")

// Command returns the command with its subcommands.
func Command(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:    "snapshot",
		Aliases: []string{"etcd-snapshot"}, // as K3s calls it
		Usage:   "save and restore encrypted snapshots of this site",
		Subcommands: []*cli.Command{
			saveCommand(s, at), listCommand(s, at), checkCommand(s, at), restoreCommand(s, at), pruneCommand(s, at), deleteCommand(s, at), keyCommand(s, at),
		},
	}
}

// flags are those that every subcommand takes.
func flags(more ...cli.Flag) []cli.Flag {
	return append(append(more,
		&cli.StringFlag{Name: "dir", Usage: "snapshot directory", DefaultText: "the value of --snapshot-dir"},
	), config.FlagsNamed("data-dir")...)
}

// place returns the data folder and the folder of the snapshots.
func place(c *cli.Context, at Sockets) (dataDir string, folder snapshot.Folder, err error) {
	cfg, err := configOf(c, at)
	if err != nil {
		return "", folder, err
	}
	folder.Dir = cfg.SnapshotPath()
	if dir := c.String("dir"); dir != "" {
		folder.Dir = dir
	}
	return cfg.DataDir, folder, nil
}

// configOf returns the settings of the server that runs here, or those with which its service would start it, unless the command names a data folder.
func configOf(c *cli.Context, at Sockets) (config.Config, error) {
	in := config.NewInput(c, "", os.Environ(), os.Hostname)
	in.Args = nil // arguments are the command's own
	loaded, err := config.Load(in.AsService(config.ServiceFile))
	if err != nil {
		return config.Config{}, argument.Wrong(err)
	}
	cfg := loaded.Config
	if len(in.Flags["data-dir"])+len(in.Flags["d"]) > 0 {
		return cfg, nil
	}
	if now, err := node.AskSettings(c.Context, at.Status); err == nil {
		cfg.DataDir, cfg.SnapshotDir, cfg.SnapshotRecipients = now.DataDir, now.SnapshotDir, now.SnapshotRecipients
	}
	return cfg, nil
}

// recipientsOf are the keys that were given, or else those of the settings.
func recipientsOf(c *cli.Context, at Sockets) ([]age.Recipient, error) {
	keys := c.StringSlice("recipient")
	if len(keys) == 0 {
		cfg, err := configOf(c, at)
		if err != nil {
			return nil, err
		}
		keys = cfg.SnapshotRecipients
	}
	recipients, err := snapshot.ParseRecipients(keys)
	if err != nil {
		return nil, argument.Wrong(err)
	}
	return recipients, nil
}

// steps prints what is being done, with the time since the beginning.
func steps(w io.Writer) func(string) {
	began := time.Now()
	return func(text string) { fmt.Fprintf(w, "%5.1f s  %s\n", time.Since(began).Seconds(), text) }
}

func saveCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "save",
		Usage:       "take a snapshot now; safe to interrupt",
		Description: "Examples:\n\n   sudo atoll snapshot save\n   sudo atoll snapshot save --name before-upgrade --dir /media/usb",
		Flags: flags(
			&cli.StringFlag{Name: "name", Usage: "prefix of the snapshot's name", Value: "manual"},
			&cli.StringSliceFlag{Name: "recipient", Usage: "encrypt for this public key (age1...)", DefaultText: "those of --snapshot-recipient, or the site's own"}),
		Action: func(c *cli.Context) error {
			dir, folder, err := place(c, at)
			if err != nil {
				return err
			}
			recipients, err := recipientsOf(c, at)
			if err != nil {
				return err
			}
			if err := snapshot.CheckSeries(c.String("name")); err != nil {
				return argument.Wrong(remedy.Wrap(err, "choose another --name"))
			}
			client, err := localDatastore(at)
			if err != nil {
				return err
			}
			defer client.Close()
			// With no majority the key of this box has to do: it is the site's unless the site never had a majority.
			share, cancel := context.WithTimeout(c.Context, 5*time.Second)
			_, _ = snapshot.ShareKey(share, client, dir)
			cancel()
			host, _ := os.Hostname()
			h, err := snapshot.Maker{
				DataDir: dir, Node: host, Program: version.Version, Datastore: snapshot.FromEtcd(client), Check: datastore.CheckSnapshot,
				Recipients: recipients, Folder: folder, Progress: steps(s.Err),
			}.Save(c.Context, c.String("name"))
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, filepath.Join(folder.Dir, h.Name+snapshot.Extension))
			return nil
		},
	}
}

// localDatastore connects to the datastore of the server that runs here.
func localDatastore(at Sockets) (*clientv3.Client, error) {
	if conn, err := net.DialTimeout("unix", at.Datastore, 2*time.Second); err != nil {
		return nil, remedy.Wrap(fmt.Errorf("no server runs here: %w", err), "run this with sudo on a server of the site, while `atoll server` runs")
	} else if err := conn.Close(); err != nil {
		return nil, err
	}
	return clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + at.Datastore}, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

func listCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Aliases:     []string{"ls"},
		Usage:       "list the snapshots on this server",
		Description: "Examples:\n\n   sudo atoll snapshot list\n   sudo atoll snapshot list --dir /media/usb -o json",
		Flags:       flags(cmdline.Output("json")),
		Action: func(c *cli.Context) error {
			_, folder, err := place(c, at)
			if err != nil {
				return err
			}
			infos, err := folder.List(c.Context)
			if err != nil {
				return err
			}
			if c.String("output") == "json" {
				out := json.NewEncoder(s.Out)
				out.SetIndent("", "  ")
				return out.Encode(append([]snapshot.Info{}, infos...))
			}
			tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "NAME\tCREATED\tBYTES")
			for _, i := range infos {
				printable.Rowf(tw, "%s\t%s\t%d\n", i.Name, i.Created.Format(time.RFC3339), i.Bytes)
			}
			return tw.Flush()
		},
	}
}

// openSnapshot finds a snapshot by its name in the folder, or by the path of its file.
func openSnapshot(c *cli.Context, folder snapshot.Folder) (path string, err error) {
	if c.NArg() != 1 {
		return "", argument.Wrong(remedy.Wrap(errors.New("name one snapshot"), "`atoll snapshot list` shows them; a file may be named as well"))
	}
	arg := c.Args().First()
	if strings.ContainsRune(arg, filepath.Separator) || strings.HasSuffix(arg, snapshot.Extension) {
		return arg, nil
	}
	r, err := folder.Get(c.Context, arg)
	if err != nil {
		return "", err
	}
	return filepath.Join(folder.Dir, arg+snapshot.Extension), r.Close()
}

func checkCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "check",
		Usage:       "verify a snapshot, without its key; exit code 3 if it is damaged",
		ArgsUsage:   "NAME or FILE",
		Description: "Example:\n\n   sudo atoll snapshot check scheduled-20260901T030000Z",
		Flags:       flags(),
		Action: func(c *cli.Context) error {
			_, folder, err := place(c, at)
			if err != nil {
				return err
			}
			path, err := openSnapshot(c, folder)
			if err != nil {
				return err
			}
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			h, signer, err := snapshot.Check(f)
			if errors.Is(err, snapshot.ErrDamaged) {
				remedy.Fprint(s.Err, remedy.Wrap(fmt.Errorf("%s: %w", path, err), "use another copy of it, and delete this one"))
				return ErrProblems
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Out, "%s is whole: made on %s at %s by atoll %s, revision %d, %d files, %d bytes, signed by %s\n",
				h.Name, h.Node, h.Created.Format(time.RFC3339), h.Program, h.Revision, h.Files, h.Bytes, signer)
			return nil
		},
	}
}

func restoreCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "restore a snapshot, making this node the site's first server; stop the server first",
		ArgsUsage: "NAME or FILE",
		Description: "The next `atoll server` on this node starts from the snapshot. Then start the other nodes with empty data directories and\nthe site token, which this command prints. " +
			"Nothing changes until the whole snapshot is verified.\n\nExamples:\n\n" +
			"   sudo atoll snapshot restore --key owner.txt /media/usb/scheduled-20260901T030000Z.atollsnap\n" +
			"   sudo atoll snapshot restore --replace manual-20260901T120000Z",
		Flags: flags(
			&cli.StringFlag{Name: "key", Usage: "file with the secret key that decrypts the snapshot", DefaultText: "the site's own, if this node has it"},
			&cli.StringFlag{Name: "signer", Usage: "accept only a snapshot signed by this site (SHA256:...)", DefaultText: "the site that the key belongs to, or any signer"},
			&cli.BoolFlag{Name: "replace", Usage: "move this node's existing datastore and keys aside"}),
		Action: func(c *cli.Context) error {
			dir, folder, err := place(c, at)
			if err != nil {
				return err
			}
			path, err := openSnapshot(c, folder)
			if err != nil {
				return err
			}
			if err := node.Stopped(c.Context, at.Datastore, at.Status); err != nil {
				return fmt.Errorf("%w: %w", snapshot.ErrRunning, err)
			}
			ids, signers, err := restoreKeys(c, dir)
			if err != nil {
				return err
			}
			res, err := snapshot.Restorer{
				DataDir: dir, Identities: ids, Signers: signers, Replace: c.Bool("replace"), Check: datastore.CheckSnapshot, Progress: steps(s.Err),
				// The first server of a site that may be enlarged: the others join it with the site's token.
				Marks: []snapshot.File{
					{Path: "server/began-alone", Mode: 0o600, Data: []byte("this server was restored from a snapshot\n")},
					{Path: node.RestoreVolumesMark, Mode: 0o600},
				},
			}.Restore(c.Context, path)
			if err != nil {
				return err
			}
			printRestored(s, dir, res, len(signers) > 0)
			if len(signers) > 0 && res.Signer != signers[0] {
				fmt.Fprintln(s.Err, "This snapshot is older than a rekey, and brings back the replaced keys. Run `atoll site rekey` again.")
			}
			return nil
		},
	}
}

func printRestored(s Streams, dir string, res snapshot.Result, known bool) {
	fmt.Fprintf(s.Err, "Restored %s, made on %s at %s.\n", res.Header.Name, res.Header.Node, res.Header.Created.Format(time.RFC3339))
	if !known {
		fmt.Fprintf(s.Err, "It is signed by %s. Compare that with what `atoll snapshot check` has printed for others of this site.\n", res.Signer)
	}
	if res.Aside != "" {
		fmt.Fprintf(s.Err, "What was on this node is in %s.\n", res.Aside)
	}
	fmt.Fprintln(s.Err, "Start the server now: "+config.InstalledService(config.ServiceFile).To("start"))
	if token, err := node.SiteToken(dir, 24*time.Hour); err == nil {
		fmt.Fprintln(s.Err, "Start the other nodes, blank, with the token of the site:")
		fmt.Fprintln(s.Out, token)
	}
	fmt.Fprintln(s.Err, "Volumes are not in a snapshot. The site restores those that have backups, and `atoll status` reports their age.")
	fmt.Fprintln(s.Err, "After that, and once all nodes are Ready, let the other pods go on with empty volumes: atoll volume reset --yes")
}

// restoreKeys returns what opens a snapshot here, and who must have made it.
func restoreKeys(c *cli.Context, dir string) (ids []age.Identity, signers []snapshot.Signer, err error) {
	own := filepath.Join(dir, filepath.FromSlash(snapshot.KeyFile))
	for _, path := range []string{c.String("key"), own} {
		if _, err := os.Stat(path); path == "" || (path == own && err != nil) {
			continue
		}
		found, err := snapshot.LoadIdentities(path)
		if err != nil {
			return nil, nil, err
		}
		ids = append(ids, found...)
		// A key of a site also says whose signature to expect; the key of an owner does not.
		if keys, err := snapshot.LoadKeys(path); err == nil && path == own {
			for _, k := range keys {
				signers = append(signers, k.Signer())
			}
		}
	}
	if len(ids) == 0 {
		return nil, nil, remedy.Wrap(errors.New("there is no key to open the snapshot"), "give the file with the secret key: --key FILE")
	}
	if given := c.String("signer"); given != "" {
		signers = []snapshot.Signer{snapshot.Signer(given)}
	}
	return ids, signers, nil
}

func pruneCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "prune",
		Usage:       "delete old snapshots from the servers of this site",
		Description: "Copies in other directories and in a bucket are kept.\n\nExample:\n\n   sudo atoll snapshot prune --keep 3",
		Flags:       flags(&cli.IntFlag{Name: "keep", Usage: "number of snapshots to keep for each name prefix", Value: 5}),
		Action: func(c *cli.Context) error {
			_, folder, err := place(c, at)
			if err != nil {
				return err
			}
			if c.Int("keep") < 1 {
				return argument.Wrong(remedy.Wrap(errors.New("at least one snapshot has to stay"), "use `atoll snapshot delete NAME` for single ones"))
			}
			gone, err := snapshot.Prune(c.Context, folder, c.Int("keep"))
			var names []string
			for _, i := range gone {
				fmt.Fprintln(s.Out, i.Name)
				names = append(names, i.Name)
			}
			if c.String("dir") == "" {
				deleteElsewhere(c.Context, s, at, names)
			}
			return err
		},
	}
}

func deleteCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       "delete one snapshot from the servers of this site",
		ArgsUsage:   "NAME",
		Description: "Copies in other directories and in a bucket are kept.\n\nExample:\n\n   sudo atoll snapshot delete manual-20260901T120000Z",
		Flags:       flags(),
		Action: func(c *cli.Context) error {
			_, folder, err := place(c, at)
			if err != nil {
				return err
			}
			if c.NArg() != 1 {
				return argument.Wrong(remedy.Wrap(errors.New("name one snapshot"), "`atoll snapshot list` shows them"))
			}
			r, err := folder.Get(c.Context, c.Args().First())
			if err != nil {
				return err
			}
			_ = r.Close()
			if err := folder.Delete(c.Context, c.Args().First()); err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "deleted")
			if c.String("dir") == "" {
				deleteElsewhere(c.Context, s, at, c.Args().Slice())
			}
			return nil
		},
	}
}

// deleteElsewhere has the other servers of the site delete what was deleted here. Else the one that leads gives it back.
func deleteElsewhere(ctx context.Context, s Streams, at Sockets, names []string) {
	if len(names) == 0 {
		return
	}
	err := onSite(ctx, at, func(ctx context.Context, client *clientv3.Client) error {
		return snapshot.NoteDeleted(ctx, client, names...)
	})
	if err != nil {
		fmt.Fprintf(s.Err, "The other servers of the site were not notified (%v) and may copy the snapshot back: if so, repeat this when `atoll status` is OK.\n", err)
	}
}

// onSite does something in the datastore of the site, if there is one that takes changes now.
func onSite(ctx context.Context, at Sockets, do func(context.Context, *clientv3.Client) error) error {
	client, err := localDatastore(at)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return do(ctx, client)
}

func keyCommand(s Streams, at Sockets) *cli.Command {
	return &cli.Command{
		Name:        "key",
		Usage:       "print the site's secret snapshot key; keep a copy off site",
		Description: "The key decrypts every snapshot that was not encrypted for another key.\n\nExample:\n\n   sudo atoll snapshot key > store-0421.key",
		Flags:       flags(),
		Action: func(c *cli.Context) error {
			dir, _, err := place(c, at)
			if err != nil {
				return err
			}
			text, err := os.ReadFile(filepath.Join(dir, filepath.FromSlash(snapshot.KeyFile)))
			if err != nil {
				return remedy.Wrap(fmt.Errorf("this node has no key for snapshots: %w", err), "run this with sudo on a server that has made or received one")
			}
			if _, err = s.Out.Write(text); err == nil {
				_ = onSite(c.Context, at, snapshot.NoteKeyRead) // else `atoll status` goes on advising it
			}
			return err
		},
	}
}
