// Package datastore is the command `atoll datastore`: a member of a replicated datastore by itself, speaking etcd's v3 API.
//
// It is what runs inside of every server of a site, given addresses and certificates by hand. Stock etcdctl and every etcd client work
// with it.
package datastore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/external"
)

// Streams are where the command writes.
type Streams struct{ Out, Err io.Writer }

// Command returns the command with its subcommands.
func Command(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "datastore",
		Usage: "run a standalone member of the replicated datastore (etcd v3 API)",
		Description: "Without --initial-cluster, the member starts a one-member cluster that others can join.\n\nExamples:\n\n" +
			"   atoll datastore --name n1 --data-dir /srv/n1\n" +
			"   atoll datastore --name n1 --data-dir /srv/n1 --listen-client 127.0.0.1:2379 --listen-peer 127.0.0.1:2380 \\\n" +
			"      --initial-cluster n1=127.0.0.1:2380,n2=127.0.0.1:2390,n3=127.0.0.1:2400\n" +
			"   atoll datastore member list --endpoint 127.0.0.1:2379",
		Flags:       serveFlags(),
		Action:      func(c *cli.Context) error { return serve(c.Context, c, s) },
		Subcommands: []*cli.Command{memberCommand(s), snapshotCommand(s), recoverCommand(s)},
	}
}

const (
	groupIdentity = "member"
	groupListen   = "listeners"
	groupTLS      = "certificates"
	groupTuning   = "tuning"
	groupExternal = "external database instead of the built-in datastore"
)

func serveFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "name", Value: "default", Usage: "name of this member", Category: groupIdentity},
		&cli.StringFlag{Name: "data-dir", Value: "atoll-datastore", Usage: "directory that holds all state of this member", Category: groupIdentity},
		&cli.StringFlag{Name: "initial-cluster", Usage: "initial members as name=address,...; read on the first start only. Empty: a one-member cluster", Category: groupIdentity},
		&cli.StringFlag{Name: "initial-cluster-token", Value: "atoll-datastore", Usage: "token that distinguishes clusters with the same member names and addresses", Category: groupIdentity},
		&cli.StringFlag{Name: "initial-cluster-state", Value: "new", Usage: "new, or existing for a member that was added to a running cluster", Category: groupIdentity},
		&cli.StringSliceFlag{Name: "listen-client", Value: cli.NewStringSlice("127.0.0.1:2379"), Usage: "addresses for clients; unix:PATH for a Unix socket", Category: groupListen},
		&cli.StringFlag{Name: "listen-peer", Value: "127.0.0.1:2380", Usage: "address for the other members", Category: groupListen},
		&cli.StringFlag{Name: "listen-metrics", Usage: "address for /metrics, /livez and /readyz; empty for none", Category: groupListen},
		&cli.StringSliceFlag{Name: "advertise-client", Usage: "client addresses to advertise, if they differ from listen-client", Category: groupListen},
		&cli.StringFlag{Name: "advertise-peer", Usage: "peer address to advertise, if it differs from listen-peer", Category: groupListen},
		&cli.StringFlag{Name: "cert-file", Usage: "serving certificate for clients", Category: groupTLS},
		&cli.StringFlag{Name: "key-file", Usage: "private key of that certificate", Category: groupTLS},
		&cli.StringFlag{Name: "trusted-ca-file", Usage: "CA of client certificates; if set, clients must present one", Category: groupTLS},
		&cli.StringFlag{Name: "peer-cert-file", Usage: "peer certificate, used for incoming and outgoing connections", Category: groupTLS},
		&cli.StringFlag{Name: "peer-key-file", Usage: "private key of that certificate", Category: groupTLS},
		&cli.StringFlag{Name: "peer-trusted-ca-file", Usage: "CA of the members' certificates", Category: groupTLS},
		&cli.DurationFlag{Name: "heartbeat-interval", Value: 100 * time.Millisecond, Usage: "interval between the leader's heartbeats", Category: groupTuning},
		&cli.DurationFlag{Name: "election-timeout", Value: time.Second, Usage: "time without a heartbeat before a member starts an election; use 3 s to 5 s on slow flash", Category: groupTuning},
		&cli.DurationFlag{Name: "flush-interval", Value: 10 * time.Second, Usage: "interval between writes to the SQLite file; the Raft log holds newer changes", Category: groupTuning},
		&cli.DurationFlag{Name: "progress-interval", Value: 10 * time.Minute, Usage: "interval between progress notifications to an idle watch that requested them", Category: groupTuning},
		&cli.Int64Flag{Name: "quota-bytes", Value: datastore.DefaultQuota, Usage: "size of the data above which writes are refused", Category: groupTuning},
		&cli.DurationFlag{Name: "degraded-reads-after", Usage: "serve reads from local state, marked stale, after this long without a leader; 0 disables it", Category: groupTuning},
		&cli.StringFlag{Name: "log-level", Value: "info", Usage: "debug, info, warn or error", Category: groupTuning},
		&cli.StringFlag{Name: "crash-at", Hidden: true, Usage: "for tests: LABEL:COUNT, exit as in a power cut at the COUNTth pass of a labelled step"},
		&cli.StringFlag{Name: "endpoint", Usage: "postgres://... or mysql://...: serve that database instead; for etcd, point clients at it directly", EnvVars: []string{"ATOLL_DATASTORE_ENDPOINT"}, Category: groupExternal},
		&cli.StringFlag{Name: "endpoint-ca-file", Usage: "CA of the database's certificate", Category: groupExternal},
		&cli.StringFlag{Name: "endpoint-cert-file", Usage: "certificate for the database", Category: groupExternal},
		&cli.StringFlag{Name: "endpoint-key-file", Usage: "private key of that certificate", Category: groupExternal},
	}
}

func serve(ctx context.Context, c *cli.Context, s Streams) error {
	if c.Args().Present() {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "see `atoll datastore --help`"))
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.String("log-level"))); err != nil {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("log level %q", c.String("log-level")), "write debug, info, warn or error"))
	}
	log := slog.New(slog.NewTextHandler(s.Err, &slog.HandlerOptions{Level: level})).With("member", c.String("name"))
	cfg, err := configOf(c)
	if err != nil {
		return argument.Wrong(err)
	}
	warnOfIgnoredFlags(c, log)
	closeAll, err := listen(ctx, c, &cfg)
	if errors.Is(err, datastore.ErrCertificates) {
		return argument.Wrong(err)
	}
	if err != nil {
		return err
	}
	defer closeAll()
	lean.Start(0)
	store := datastore.New(cfg, log)
	metrics, err := serveMetrics(ctx, c.String("listen-metrics"), store)
	if err != nil {
		return err
	}
	defer metrics()
	return store.Run(ctx, func() { log.Info("datastore ready", "endpoints", strings.Join(cfg.ClientURLs, ",")) })
}

// configOf makes the configuration of the words, without touching anything.
func configOf(c *cli.Context) (datastore.Config, error) {
	cfg := datastore.Config{
		Name: c.String("name"), Dir: c.String("data-dir"),
		Heartbeat: c.Duration("heartbeat-interval"), Election: c.Duration("election-timeout"),
		FlushEvery: c.Duration("flush-interval"), ProgressEvery: c.Duration("progress-interval"),
		QuotaBytes: c.Int64("quota-bytes"), DegradedAfter: c.Duration("degraded-reads-after"),
		Endpoint: c.String("endpoint"), CAFile: c.String("endpoint-ca-file"), CertFile: c.String("endpoint-cert-file"), KeyFile: c.String("endpoint-key-file"),
	}
	failPoint, err := failPoint(c.String("crash-at"))
	if err != nil {
		return cfg, err
	}
	cfg.FailPoint = failPoint
	if external.IsEtcd(cfg.Endpoint) {
		return cfg, remedy.Wrap(errors.New("an etcd speaks its API itself: there is nothing to run in front of it"), "point clients at %s", cfg.Endpoint)
	}
	if cfg.Endpoint != "" {
		return cfg, nil
	}
	withTLS := c.String("peer-cert-file") != ""
	if err := notOfSite(cfg.Dir, "start it with `atoll server`"); err != nil {
		return cfg, err
	}
	if cfg.PeerURL, err = peerURL(c, withTLS); err != nil {
		return cfg, err
	}
	if _, err := datastore.GroupOf(cfg.Dir); err != nil { // else it has begun, and knows the others better than its command line
		if cfg.Bootstrap, err = bootstrap(c, cfg.PeerURL, withTLS); err != nil {
			return cfg, err
		}
	}
	if cfg.Election < 5*cfg.Heartbeat {
		return cfg, remedy.Wrap(fmt.Errorf("an election timeout of %s with a heartbeat every %s", cfg.Election, cfg.Heartbeat), "make the election timeout at least five heartbeats")
	}
	return cfg, nil
}

// peerURL is where the others reach this member: what the command line says of that, or else what they know already. A member tells them when it is
// started at another address.
func peerURL(c *cli.Context, withTLS bool) (string, error) {
	listen, address := c.String("listen-peer"), c.String("advertise-peer")
	if address == "" && c.IsSet("listen-peer") && !everywhere(listen) {
		address = listen
	}
	if known, err := datastore.PeerURLs(c.String("data-dir")); address == "" && err == nil && len(known) > 0 {
		_, address, _ = strings.Cut(known[0], "://")
	}
	if address == "" && everywhere(listen) {
		return "", remedy.Wrap(fmt.Errorf("a member that listens on %s must advertise an address at which the others can reach it", listen), "give that one as --advertise-peer")
	}
	found, err := datastore.ParseURL(cmp.Or(address, listen), withTLS)
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("peer address: %w", err), "write it like 192.168.1.11:2380")
	}
	return found, nil
}

// everywhere tells whether who listens on an address does so on all addresses of the machine.
func everywhere(address string) bool {
	if _, rest, found := strings.Cut(address, "://"); found {
		address = rest
	}
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "" || ip != nil && ip.IsUnspecified())
}

// boxSuffix ends the peer URLs of a site's servers, which name a box and no place; see formation.PeerURL.
const boxSuffix = ".box:6443"

// notOfSite refuses the data folder of a site's server: there is more to it than its datastore, and the box has to know what happens to that.
func notOfSite(dir, try string) error {
	known, err := datastore.PeerURLs(dir)
	if err == nil && slices.ContainsFunc(known, func(u string) bool { return strings.HasSuffix(u, boxSuffix) }) {
		return remedy.Wrap(fmt.Errorf("%s belongs to a server of a site", dir), "%s", try)
	}
	return nil
}

// bootstrap says with whom a member begins that others reach at own. It is zero without an initial cluster: a group of one, under ids of its own.
func bootstrap(c *cli.Context, own string, withTLS bool) (b datastore.Bootstrap, err error) {
	words := c.String("initial-cluster")
	switch state := c.String("initial-cluster-state"); {
	case state != "new" && state != "existing":
		return b, remedy.Wrap(fmt.Errorf("initial-cluster-state %q", state), "write new or existing")
	case state == "existing" && words == "":
		return b, remedy.Wrap(errors.New("a member that joins a cluster needs the addresses of its members"), "give --initial-cluster too, as `atoll datastore member add` has printed it")
	case words == "":
		return b, nil
	default:
		b.Join = state == "existing"
	}
	if b.ClusterID, b.Members, err = datastore.ParseCluster(words, c.String("initial-cluster-token"), withTLS); err != nil {
		return b, err
	}
	for _, m := range b.Members {
		if m.Name == c.String("name") && m.PeerURLs[0] != own {
			return b, remedy.Wrap(fmt.Errorf("the initial cluster has %s at %s, and this member is at %s", m.Name, m.PeerURLs[0], own),
				"give the address of the initial cluster as --listen-peer, or as --advertise-peer if it listens elsewhere")
		}
	}
	return b, nil
}

// failPoint returns the hook that ends the process at a labelled step, or nil.
func failPoint(words string) (func(string), error) {
	if words == "" {
		return nil, nil
	}
	label, number, found := cutLast(words, ":")
	count := 0
	if _, err := fmt.Sscan(number, &count); !found || err != nil || count < 1 {
		return nil, fmt.Errorf("crash-at %q is not LABEL:COUNT", words)
	}
	return datastore.CrashAt(label, count), nil
}

func cutLast(s, sep string) (before, after string, found bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+len(sep):], true
}

// listen opens the listeners with their certificates.
func listen(ctx context.Context, c *cli.Context, cfg *datastore.Config) (closeAll func(), err error) {
	var open []net.Listener
	closeAll = func() {
		for _, l := range open {
			l.Close()
		}
	}
	defer func() {
		if err != nil {
			closeAll()
		}
	}()
	clientTLS := transport.TLSInfo{CertFile: c.String("cert-file"), KeyFile: c.String("key-file"), TrustedCAFile: c.String("trusted-ca-file"), ClientCertAuth: c.String("trusted-ca-file") != ""}
	for _, address := range c.StringSlice("listen-client") {
		l, shown, err := listenClient(ctx, address, clientTLS)
		if err != nil {
			return closeAll, err
		}
		open = append(open, l)
		cfg.Clients = append(cfg.Clients, l)
		cfg.ClientURLs = append(cfg.ClientURLs, shown)
	}
	if told := c.StringSlice("advertise-client"); len(told) > 0 {
		cfg.ClientURLs = nil
		for _, address := range told {
			shown, err := datastore.ParseURL(address, !clientTLS.Empty())
			if err != nil {
				return closeAll, argument.Wrong(err)
			}
			cfg.ClientURLs = append(cfg.ClientURLs, shown)
		}
	}
	if cfg.Endpoint != "" {
		return closeAll, nil
	}
	peerTLS := transport.TLSInfo{CertFile: c.String("peer-cert-file"), KeyFile: c.String("peer-key-file"), TrustedCAFile: c.String("peer-trusted-ca-file"), ClientCertAuth: true}
	peers, err := datastore.ListenPeers(ctx, c.String("listen-peer"), peerTLS)
	if err != nil {
		return closeAll, err
	}
	open = append(open, peers.Listener)
	cfg.Peers = peers
	return closeAll, nil
}

func listenClient(ctx context.Context, address string, info transport.TLSInfo) (net.Listener, string, error) {
	if path, found := strings.CutPrefix(address, "unix:"); found {
		path = strings.TrimPrefix(path, "//")
		l, err := datastore.ListenUnix(ctx, path)
		if abs, e := filepath.Abs(path); e == nil {
			path = abs
		}
		return l, "unix://" + path, err
	}
	shown, err := datastore.ParseURL(address, !info.Empty())
	if err != nil {
		return nil, "", argument.Wrong(remedy.Wrap(fmt.Errorf("client address: %w", err), "write it like 127.0.0.1:2379"))
	}
	l, err := datastore.ListenTCP(ctx, shown, info)
	return l, shown, err
}
