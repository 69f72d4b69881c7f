package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/urfave/cli/v2"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/version"
)

func hubCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "hub",
		Usage: "run the fleet service: Git, API and channel for thousands of sites",
		Description: "Everything is in the data folder. The first start makes an authority and writes admin.kubeconfig there.\n\n" +
			"Examples:\n\n   atoll hub --data-dir /var/lib/atoll-hub --url https://hub.example --binaries dist\n   atoll hub --data-dir ./hub --listen 127.0.0.1:8443\n" +
			"   atoll hub --data-dir /var/lib/atoll-hub --datastore postgres://atoll:secret@db/atoll",
		Subcommands: []*cli.Command{hubBackup(s), hubRestore(s)},
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "folder that holds all state", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "listen", Usage: "address of the one port", Value: ":443", EnvVars: []string{"ATOLL_HUB_LISTEN"}},
			&cli.StringFlag{Name: "url", Usage: "how sites and people reach the hub: https://hub.example", EnvVars: []string{"ATOLL_HUB_URL"}},
			&cli.StringFlag{Name: "url-ca-file", Usage: "authority of the certificate that sites see there, where a balancer shows another than the hub's own", EnvVars: []string{"ATOLL_HUB_URL_CA_FILE"}},
			&cli.StringSliceFlag{Name: "tls-san", Usage: "further name or address for the certificate"},
			&cli.StringFlag{Name: "datastore", Usage: "postgres://user:password@host/database, for several hubs; files when empty", EnvVars: []string{"ATOLL_HUB_DATASTORE"}},
			&cli.StringFlag{Name: "secret-file", Usage: "file with what several hubs on one --datastore have in common: any long text", EnvVars: []string{"ATOLL_HUB_SECRET_FILE"}},
			&cli.StringFlag{Name: "peer-url", Usage: "where those hubs reach this one: https://address:port; the first address of the machine when empty", EnvVars: []string{"ATOLL_HUB_PEER_URL"}},
			&cli.StringFlag{Name: "binaries", Usage: "folder with atoll-linux-ARCH, which new boxes download; when empty they get the running program, which is three times as large, and for its own architecture alone"},
			&cli.StringSliceFlag{Name: "api-arg", Usage: "flag for the API server, name=value, such as oidc-issuer-url=https://id.example"},
			&cli.BoolFlag{Name: "debug", Usage: "log more"},
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no command `hub %s`", c.Args().First()), "see `atoll hub --help`"))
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
			h, err := hub.New(hub.Config{
				URLRoots: roots, Secret: secret, PeerURL: c.String("peer-url"),
				DataDir: c.String("data-dir"), Listen: c.String("listen"), URL: c.String("url"), Names: c.StringSlice("tls-san"),
				Postgres: c.String("datastore"), Binaries: c.String("binaries"), APIArgs: c.StringSlice("api-arg"), Built: version.BuiltAt(),
				Render: []string{"/proc/self/exe", renderName}, Settled: logging.Settle, Log: log,
			})
			if err != nil {
				return argument.Wrong(err)
			}
			log.Info("starting", "role", "hub", "version", version.Version, "dataDir", c.String("data-dir"))
			if c.String("binaries") == "" {
				log.Warn("new boxes download this program as it is, three times what is needed, and those with another processor find none: see --binaries in docs/HUB.md")
			}
			if err := h.Run(c.Context); err != nil {
				return fmt.Errorf("run hub: %w", err)
			}
			return nil
		},
	}
}

const renderName = "render"

// renderCommand is the child process in which a hub renders what is pushed.
func renderCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:   renderName,
		Hidden: true,
		Action: func(*cli.Context) error { return render.Serve(s.In, s.Out) },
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
		return "", fmt.Errorf("read the secret of the hubs: %w", err)
	}
	text := strings.TrimSpace(string(data))
	if len(text) < leastSecret {
		return "", argument.Wrong(remedy.Wrap(fmt.Errorf("the secret in %s is shorter than %d characters", path, leastSecret), "make one: openssl rand -hex 32 > %s", path))
	}
	return text, nil
}

func hubBackup(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "backup",
		Usage: "save the whole hub in one file, while it runs or not",
		Description: "It reads the data folder: run it on the machine of the hub.\n" +
			"The file holds all keys of the hub: encrypt it for a key of yours (age), or keep it as safe as the hub.\n" +
			"With --datastore, objects and sites are in the database: save that first, with its own tools, and then the rest with this.\n\n" +
			"Examples:\n\n   atoll hub backup --data-dir /var/lib/atoll-hub --to hub.backup --recipient age1...\n   atoll hub backup --to - | ssh vault 'cat > hub.backup'",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "data folder of the hub", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "to", Usage: "file to write, - for the standard output"},
			&cli.StringSliceFlag{Name: "recipient", Usage: "age1...: who can open it"},
		},
		Action: func(c *cli.Context) error {
			if c.String("to") == "" {
				return argument.Wrong(remedy.Wrap(errors.New("there is no place for the backup"), "add --to FILE, or --to - for the standard output"))
			}
			o := backup.Options{Program: version.Version, Now: time.Now()}
			for _, text := range c.StringSlice("recipient") {
				r, err := age.ParseX25519Recipient(text)
				if err != nil {
					return argument.Wrong(remedy.Wrap(fmt.Errorf("recipient %q: %w", text, err), "give the public key that age-keygen prints: age1..."))
				}
				o.Recipients = append(o.Recipients, r)
			}
			if elsewhere, err := backup.UsesDatabase(c.String("data-dir")); err == nil && elsewhere {
				fmt.Fprintln(s.Err, "Objects and sites are in the database of this hub, and not in this backup. One of the database, such as pg_dump makes it, belongs to it: from just before.")
			}
			if c.String("to") == "-" {
				return backup.Save(c.Context, c.String("data-dir"), s.Out, o)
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
		Usage:       "make the data folder of a hub from a backup",
		Description: "The folder must be empty or not be there. Start the hub on it afterwards, with the same URL.\n\nExample:\n\n   atoll hub restore --from hub.backup --data-dir /var/lib/atoll-hub --identity key.txt",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Aliases: []string{"d"}, Usage: "folder to make", Value: "/var/lib/atoll-hub", EnvVars: []string{"ATOLL_HUB_DATA_DIR"}},
			&cli.StringFlag{Name: "from", Usage: "file to read, - for the standard input"},
			&cli.StringFlag{Name: "identity", Usage: "file with the age key that opens it"},
		},
		Action: func(c *cli.Context) error {
			if c.String("from") == "" {
				return argument.Wrong(remedy.Wrap(errors.New("no backup is named"), "add --from FILE, or --from - for the standard input"))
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
			from := s.In
			if c.String("from") != "-" {
				f, err := os.Open(c.String("from"))
				if err != nil {
					return err
				}
				defer f.Close()
				from = f
			}
			m, err := backup.Restore(c.Context, from, c.String("data-dir"), ids)
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "restored to %s what the hub was on %s\n", c.String("data-dir"), m.Created.Format(time.RFC3339))
			fmt.Fprintln(s.Err, "Revoke again the sites, delete again the tokens, and take back again the rights, for which that was done since: the hub has forgotten it, and lets them in.")
			if m.Database {
				fmt.Fprintln(s.Err, "Objects and sites are in the database: restore that too if it is lost, and start the hub with --datastore as before.")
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
