package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/urfave/cli/v2"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	fleetcli "github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/host/fstab"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/version"
)

func hubCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "hub",
		Usage: "run the hub: the fleet's Git repository, its API, and the connections to its sites",
		Description: "The hub keeps its state in the data directory. The first start creates a CA and writes admin.kubeconfig there.\n\n" +
			"Examples:\n\n   atoll hub --data-dir /var/lib/atoll-hub --url https://hub.example --binaries dist\n   atoll hub --data-dir ./hub --listen 127.0.0.1:8443\n" +
			"   atoll hub --data-dir /var/lib/atoll-hub --datastore postgres://atoll:secret@db/atoll",
		Subcommands: []*cli.Command{hubBackup(s), hubRestore(s), fleetcli.HubRekeyCommand(s)},
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "directory that holds all state", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "listen", Usage: "address to listen on; Git, the API, the dashboard and sites share one port", Value: ":443", EnvVars: []string{"ATOLL_HUB_LISTEN"}},
			&cli.StringFlag{Name: "url", Usage: "URL at which sites and users reach the hub, such as https://hub.example", EnvVars: []string{"ATOLL_HUB_URL"}},
			&cli.StringFlag{Name: "url-ca-file", Usage: "CA of the certificate at --url, if a load balancer terminates TLS with a certificate of its own", EnvVars: []string{"ATOLL_HUB_URL_CA_FILE"}},
			&cli.StringSliceFlag{Name: "tls-san", Usage: "additional name or IP address for the hub's certificate"},
			&cli.StringFlag{Name: "datastore", Usage: "PostgreSQL URL (postgres://user:password@host/database), required for replicas; the default is files in the data directory", EnvVars: []string{"ATOLL_HUB_DATASTORE"}},
			&cli.StringFlag{Name: "secret-file", Usage: "file with the secret, of 20 characters or more, that all replicas on one --datastore share", EnvVars: []string{"ATOLL_HUB_SECRET_FILE"}},
			&cli.StringFlag{Name: "peer-url", Usage: "URL at which other replicas reach this one (https://address:port); the default is the machine's first address", EnvVars: []string{"ATOLL_HUB_PEER_URL"}},
			&cli.StringFlag{Name: "binaries", Usage: "directory with the atoll-linux-ARCH files that new nodes download; without it they get the hub's own binary, which is three times as large and suits one architecture only"},
			&cli.StringFlag{Name: "image-bucket", Usage: "S3 bucket for images (https://ENDPOINT/BUCKET/PREFIX), required for images on replicas; the default is the data directory", EnvVars: []string{"ATOLL_HUB_IMAGE_BUCKET"}},
			&cli.StringFlag{Name: "image-bucket-region", Usage: "region of --image-bucket; the default is to ask the storage", EnvVars: []string{"ATOLL_HUB_IMAGE_BUCKET_REGION"}},
			&cli.StringFlag{Name: "image-bucket-credentials", Usage: "file with the keys for --image-bucket, in the format of ~/.aws/credentials; the default is AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", EnvVars: []string{"ATOLL_HUB_IMAGE_BUCKET_CREDENTIALS"}},
			&cli.StringFlag{Name: "backup-dir", Usage: "directory for the sites' volume backups; the default is --image-bucket, or else the data directory", EnvVars: []string{"ATOLL_HUB_BACKUP_DIR"}},
			&cli.StringFlag{Name: "backup-quota", Usage: "space that the volume backups of one site may take", Value: "50Gi", EnvVars: []string{"ATOLL_HUB_BACKUP_QUOTA"}},
			&cli.IntFlag{Name: "keep-releases", Usage: "delete releases that are not in use and not among this many newest (200 or more); 0 keeps all", EnvVars: []string{"ATOLL_HUB_KEEP_RELEASES"}},
			&cli.StringSliceFlag{Name: "api-arg", Usage: "flag for the API server, name=value, such as oidc-issuer-url=https://id.example"},
			&cli.BoolFlag{Name: "debug", Usage: "log debug messages"},
		}, slices.Concat(hubBackupFlags(), hubParentFlags(), hubRenderFlags(), hubSSOFlags(), hubTelemetryFlags())...),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no command `hub %s`", c.Args().First()), "see `atoll hub --help`"))
			}
			if err := checkHubDisk(c.String("data-dir")); err != nil {
				return err
			}
			level := slog.LevelInfo
			if c.Bool("debug") {
				level = slog.LevelDebug
			}
			log := slog.New(slog.NewTextHandler(s.Err, &slog.HandlerOptions{Level: level}))
			logging, err := process.Init(process.Config{OnExit: func(code int, stack []byte) {
				log.Error("a Kubernetes component ended the process", "code", code, "stack", string(stack))
			}}, log)
			if err != nil {
				return err
			}
			trustPublicAuthorities()
			mindMemoryLimit(log)
			secret, err := secretFile(c.String("secret-file"))
			if err != nil {
				return err
			}
			roots, err := readRoots("url-ca-file", c.String("url-ca-file"))
			if err != nil {
				return err
			}
			quota, err := quantity.Parse(c.String("backup-quota"))
			if err != nil || quota.CmpInt64(1<<20) < 0 || quota.CmpInt64(1<<50) > 0 {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("--backup-quota %q is not a size from 1Mi to 1Pi", c.String("backup-quota")), "write it like 50Gi"))
			}
			sso, err := hubSSO(c)
			if err != nil {
				return argument.Wrong(err)
			}
			parent, err := hubParent(c)
			if err != nil {
				return argument.Wrong(err)
			}
			limits, err := hubRenderLimits(c)
			if err != nil {
				return argument.Wrong(err)
			}
			h, err := hub.New(hub.Config{
				BackupDir: c.String("backup-dir"), BackupQuotaBytes: quota.Value(), BackupSchedule: hubBackupSchedule(c), Telemetry: hubTelemetry(c),
				URLRoots: roots, Secret: secret, PeerURL: c.String("peer-url"), SSO: sso, Parent: parent, KeepReleases: c.Int("keep-releases"),
				DataDir: c.String("data-dir"), Listen: c.String("listen"), URL: c.String("url"), Names: c.StringSlice("tls-san"),
				Postgres: c.String("datastore"), Binaries: c.String("binaries"), APIArgs: c.StringSlice("api-arg"), Built: version.BuiltAt(),
				ImageBucket: c.String("image-bucket"), ImageBucketRegion: c.String("image-bucket-region"), ImageBucketCredentials: c.String("image-bucket-credentials"),
				Render: []string{"/proc/self/exe", renderName}, RenderLimits: limits, Settled: logging.Settle, Log: log,
			})
			if err != nil {
				return argument.Wrong(err)
			}
			log.Info("starting", "role", "hub", "version", version.Version, "dataDir", c.String("data-dir"))
			warnOfReplicaFlags(c, log)
			if c.String("binaries") == "" {
				warnOfOwnBinary(log)
			}
			if err := h.Run(c.Context); err != nil {
				return fmt.Errorf("run hub: %w", err)
			}
			return nil
		},
	}
}

// checkHubDisk keeps a hub whose disk is not mounted from making a new CA on the disk beneath.
func checkHubDisk(dataDir string) error {
	if entries, _ := os.ReadDir(dataDir); len(entries) > 0 { // the start reports a directory that cannot be read
		return nil
	}
	mounts, err := fstab.Read()
	if err != nil {
		return err
	}
	if point := mounts.Missing(dataDir); point != "" {
		return remedy.Wrap(fmt.Errorf("%s is not mounted, and the hub's data directory %s belongs there", point, dataDir),
			"run `sudo mount %s`; to start a new hub without that disk, remove its entry from /etc/fstab", point)
	}
	return nil
}

const renderName = "render"

// renderCommand is the child process in which a hub renders what is pushed.
func renderCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:   renderName,
		Hidden: true,
		Action: func(*cli.Context) error { return render.Serve(s.In, s.Data()) },
	}
}

// trustPublicAuthorities makes the authorities that browsers trust those of this process, where the machine has none, as in the hub's image: without them
// nothing that the hub pulls, fetches or asks over HTTPS would answer. A process can do this once.
func trustPublicAuthorities() {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		switch {
		case err != nil: // a form that this version of Go does not read
		case root.Constraint != nil:
			pool.AddCertWithConstraint(cert, root.Constraint)
		default:
			pool.AddCert(cert)
		}
	}
	x509.SetFallbackRoots(pool)
}

const leastSecret = 20 // characters

// secretFile reads the secret that hubs have in common.
func secretFile(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read --secret-file: %w", err)
	}
	text := strings.TrimSpace(string(data))
	if len(text) < leastSecret {
		return "", argument.Wrong(remedy.Wrap(fmt.Errorf("the secret in %s is shorter than %d characters", path, leastSecret), "generate one: openssl rand -hex 32 > %s", path))
	}
	return text, nil
}

func hubBackup(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "backup",
		Usage: "back up the hub to one file, whether or not it is running",
		Description: "The command reads the data directory, so run it on the hub's machine.\n" +
			"The backup contains all of the hub's keys: encrypt it with --recipient, or protect it as you protect the hub.\n" +
			"The sites' volume backups are not included: copy the directory backups, or let the hub make scheduled backups (--hub-backup).\n" +
			"If the hub uses --datastore, API objects and sites are in the database: back that up first with its own tools, then run this command.\n\n" +
			"Examples:\n\n   atoll hub backup --data-dir /var/lib/atoll-hub --to hub.backup --recipient age1...\n   atoll hub backup --to - | ssh vault 'cat > hub.backup'",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "data directory of the hub", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "to", Usage: "file to write, or - for standard output"},
			&cli.BoolFlag{Name: "skip-images", Usage: "leave out the directory images, if it is saved by other means"},
			&cli.StringSliceFlag{Name: "recipient", Usage: "age public key (age1...) to encrypt the backup to"},
		},
		Action: func(c *cli.Context) error {
			if c.String("to") == "" {
				return argument.Wrong(remedy.Wrap(errors.New("--to is missing"), "add --to FILE, or --to - for standard output"))
			}
			o := backup.Options{Program: version.Version, Now: time.Now(), SkipImages: c.Bool("skip-images")}
			for _, text := range c.StringSlice("recipient") {
				r, err := age.ParseX25519Recipient(text)
				if err != nil {
					return argument.Wrong(remedy.Wrap(fmt.Errorf("recipient %q: %w", text, err), "give the public key that age-keygen prints: age1..."))
				}
				o.Recipients = append(o.Recipients, r)
			}
			if elsewhere, err := backup.UsesDatabase(c.String("data-dir")); err == nil && elsewhere {
				fmt.Fprintln(s.Err, "API objects and sites are in the hub's database, not in this backup. Keep it together with a database dump (pg_dump) taken just before.")
			}
			fmt.Fprintln(s.Err, omittedFromFile(o.SkipImages))
			if c.String("to") == "-" {
				return backup.Save(c.Context, c.String("data-dir"), s.Data(), o)
			}
			// Written beside its name: what has the name is whole.
			part := c.String("to") + ".part"
			f, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
			if err != nil {
				return err
			}
			err = backup.Save(c.Context, c.String("data-dir"), f, o)
			if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
				_ = os.Remove(part)
				return err
			}
			if err := os.Rename(part, c.String("to")); err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "saved to %s\n", c.String("to"))
			return nil
		},
	}
}

func hubRestore(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "restore",
		Usage:       "create a hub's data directory from a backup",
		Description: "The directory must be empty or must not exist. Afterwards, start the hub on it with the same --url as before.\n\nExamples:\n\n   atoll hub restore --from hub.backup --data-dir /var/lib/atoll-hub --identity key.txt\n   atoll hub restore --from /mnt/hub-backups --data-dir /var/lib/atoll-hub --identity key.txt",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "data directory to create", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "from", Usage: "file to read, - for standard input, or the directory or bucket of scheduled backups"},
			&cli.StringFlag{Name: "identity", Usage: "file with the age private key that decrypts the backup"},
		}, scheduledRestoreFlags()...),
		Action: func(c *cli.Context) error {
			if c.String("from") == "" {
				return argument.Wrong(remedy.Wrap(errors.New("--from is missing"), "add --from FILE, or --from - for standard input"))
			}
			var ids []age.Identity
			if file := c.String("identity"); file != "" {
				f, err := os.Open(file)
				if err != nil {
					return err
				}
				defer f.Close()
				if ids, err = age.ParseIdentities(f); err != nil {
					return remedy.Wrap(fmt.Errorf("read %s: %w", file, err), "name a file made by age-keygen")
				}
			}
			m, siteBackups, err := restoreHub(c, s, ids)
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "restored to %s from the backup of %s\n", c.String("data-dir"), m.Created.Format(time.RFC3339))
			fmt.Fprintln(s.Err, "Sites that were revoked, tokens that were deleted and grants that were removed after the backup are valid again. Revoke, delete and remove them once more.")
			fmt.Fprintln(s.Err, siteBackups)
			if m.WithoutImages {
				fmt.Fprintln(s.Err, "Images are not in this backup: put the directory images back, start the hub with its --image-bucket, or push them again.")
			}
			if m.Database {
				fmt.Fprintln(s.Err, "API objects and sites are in the database: restore that too if it is lost, and start the hub with --datastore as before.")
			}
			return nil
		},
	}
}

// mindMemoryLimit has garbage collected sooner when the hub comes near the limit of its container or service; GOMEMLIMIT wins. The rest is for what Go
// does not count: SQLite, the sockets, the program's own pages.
func mindMemoryLimit(log *slog.Logger) {
	if _, err := memlimit.Set(memlimit.WithRatio(0.85)); err != nil {
		log.Debug("the limit of the hub's memory is not known", "err", err)
	}
}
