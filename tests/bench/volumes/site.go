package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
)

// site is three servers with disks of their own. Both apps start on the first.
type site struct {
	lab               *lab.Lab
	nodes             []*lab.Node
	local, replicated database.App
	began             time.Time
}

// diskImage returns the file on the host that holds a node's disk.
func diskImage(n *lab.Node) string { return filepath.Join(filepath.Dir(n.LogFile()), "disk.img") }

// withSite starts a site, calls use and removes the site. The nodes' disks are simulated unless flush is 0.
func withSite(ctx context.Context, atoll string, flush time.Duration, use func(*site) error) (err error) {
	s, err := newSite(ctx, atoll, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(context.WithoutCancel(ctx), err != nil)) }()
	if flush > 0 {
		for _, n := range s.nodes {
			release, diskErr := simulateDisk(diskImage(n), flush)
			if diskErr != nil {
				return diskErr
			}
			defer func() { err = errors.Join(err, release()) }()
		}
	}
	if err := s.lab.Up(ctx); err != nil {
		return err
	}
	return use(s)
}

func newSite(ctx context.Context, atoll, encrypt string) (*site, error) {
	image, err := database.BuildImage(ctx, "out/images")
	if err != nil {
		return nil, err
	}
	l, err := lab.Create(ctx, lab.Options{
		Dir: "out/bench/volumes-lab" + encrypt, ID: lab.AnyID, Nodes: 3, Servers: 3, DiskMB: 12000, Images: []string{image},
		Binary: atoll, Command: "out/bin/lab", RestartAfter: time.Second, Bound: true, Encrypt: encrypt,
	})
	if err != nil {
		return nil, err
	}
	app := func(name, class string, port uint16) database.App {
		return database.App{Name: name, Class: class, Port: port, PostgresSize: "1Gi", SQLiteSize: "1Gi"}
	}
	return &site{
		lab: l, nodes: l.Site(1).Nodes(), began: time.Now(),
		local: app("local", "local-path", 30430), replicated: app("replicated", api.ClassName, 30432),
	}, nil
}

func (s *site) close(ctx context.Context, keepLogs bool) (err error) {
	if keepLogs {
		const dir = "out/lab-logs/bench-volumes"
		s.progress("the nodes' logs are in %s", dir)
		err = s.lab.CopyLogs(dir)
	}
	return errors.Join(err, s.lab.Down(ctx))
}

func (s *site) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "[%4.0f s] %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// await calls check until it returns nil.
func await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Minute)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

func (s *site) apply(ctx context.Context, manifest string) error {
	return await(ctx, func(ctx context.Context) error {
		_, err := s.nodes[0].ExecInput(ctx, []byte(manifest), "atoll", "kubectl", "apply", "-f", "-")
		return err
	})
}

// shell runs a script in a container of an app, and stops at its first failing command.
func (s *site) shell(ctx context.Context, app database.App, container, script string) (string, error) {
	return s.nodes[0].Exec(ctx, "atoll", "kubectl", "exec", app.Pod(), "-c", container, "--", "sh", "-ec", script)
}

// client reaches an app from the host, through any node.
func (s *site) client(app database.App, engine database.Engine) *database.Client {
	var addresses []netip.Addr
	for _, n := range s.nodes {
		addresses = append(addresses, n.Address())
	}
	return database.NewClient(app, engine, new(net.Dialer).DialContext, addresses)
}

func (s *site) deploy(ctx context.Context, app database.App) error {
	// The pod must start on the first node, and must be free to move later.
	if _, err := s.nodes[0].Exec(ctx, "atoll", "kubectl", "cordon", "n2", "n3"); err != nil {
		return err
	}
	if err := s.apply(ctx, app.Manifest()); err != nil {
		return err
	}
	if err := await(ctx, s.client(app, database.Postgres).CreateTables); err != nil {
		return err
	}
	_, err := s.nodes[0].Exec(ctx, "atoll", "kubectl", "uncordon", "n2", "n3")
	s.progress("%s runs", app.Pod())
	return err
}

// awaitVolumes waits until the site has so many volumes, all mounted and with three current copies.
func (s *site) awaitVolumes(ctx context.Context, count int) (volumes []api.Volume, err error) {
	err = await(ctx, func(ctx context.Context) error {
		out, err := s.nodes[0].Exec(ctx, "atoll", "volume", "list", "-o", "json")
		if err != nil {
			return err
		}
		volumes = nil
		if err := json.Unmarshal([]byte(out), &volumes); err != nil {
			return err
		}
		unready := func(v api.Volume) bool { return v.State != api.Healthy || !v.Mounted || len(v.Copies) != 3 }
		if len(volumes) != count || slices.ContainsFunc(volumes, unready) {
			return fmt.Errorf("the volumes are %s", out)
		}
		return nil
	})
	return volumes, err
}
