package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

const (
	stepWithin = 5 * time.Minute // for anything that a site is to do by itself
	pollEvery  = 25 * time.Millisecond
	replicas   = 3
)

// measurement is one subject and what was found out about it.
type measurement struct {
	root    string
	subject subject
	options options
	results *results

	lab   *lab.Lab
	nodes []*lab.Node
	token string
}

// all measures everything that was asked for: the site that is formed last is the one to which all else happens.
func (m *measurement) all(ctx context.Context) error {
	defer func() { _ = m.down(ctx) }()
	runs := 1
	if m.wants("forming") {
		runs = m.options.runs
		m.results.Times["forming"][m.subject.name] = Series{}
	}
	for range runs {
		if err := m.form(ctx); err != nil {
			return err
		}
	}
	for _, step := range []struct {
		name  string
		count int
		once  func(context.Context) error
	}{
		{"idle", 1, m.idle},
		{"leader", m.options.kills, m.leader},
		{"node", m.options.runs, m.node},
		{"power", m.options.runs, m.power},
		{"replacement", m.options.runs, m.replacement},
	} {
		// The peer lacks atoll's failover controller, so "node" would only time the long grace period in atoll's arguments.
		atollOnly := step.name == "node" || step.name == "replacement"
		if !m.wants(step.name) || atollOnly && !m.subject.atoll() {
			continue
		}
		for _, row := range rowsOf[step.name] {
			m.results.Times[row][m.subject.name] = Series{}
		}
		for i := range step.count {
			if err := step.once(ctx); err != nil {
				return fmt.Errorf("%s, run %d: %w", step.name, i+1, err)
			}
		}
	}
	return nil
}

func (m *measurement) wants(step string) bool { return m.options.only == "" || m.options.only == step }

// note keeps one time of a row.
func (m *measurement) note(row string, d time.Duration) {
	s := m.results.Times[row][m.subject.name]
	s.Times, s.Conditions = append(s.Times, d), gauge.Now()
	m.results.Times[row][m.subject.name] = s
	fmt.Fprintf(os.Stderr, "%-6s %s: %.2f s (load %.1f)\n", m.subject.name, row, d.Seconds(), s.Load)
}

func (m *measurement) down(ctx context.Context) error {
	if m.lab == nil {
		return nil
	}
	l := m.lab
	m.lab = nil
	return l.Down(context.WithoutCancel(ctx))
}

// form makes three blank boxes and starts them together.
func (m *measurement) form(ctx context.Context) error {
	if err := m.down(ctx); err != nil {
		return err
	}
	if err := m.boxes(ctx); err != nil {
		return err
	}
	if !m.options.patient {
		if err := gauge.AwaitQuiet(ctx); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := m.start(ctx, m.nodes...); err != nil {
		return err
	}
	if err := m.ready(ctx, m.nodes...); err != nil {
		return err
	}
	if m.wants("forming") {
		m.note("forming", time.Since(began))
	}
	return nil
}

// boxes makes three, switched off, with empty disks of their own.
func (m *measurement) boxes(ctx context.Context) error {
	o := lab.Options{
		Dir: filepath.Join(m.root, "out", "bench", "lab"), ID: lab.AnyID, Binary: m.subject.binary, Command: filepath.Join(m.root, "out", "bin", "lab"),
		DiskMB: 4096, Images: []string{}, Bound: true, Nodes: 3, Servers: 3, RestartAfter: time.Second,
	}
	if !m.subject.atoll() {
		roots, err := sharedRoots()
		if err != nil {
			return err
		}
		o.Files = map[string]string{"/var/lib/peer/roots.json": roots}
	}
	l, err := lab.Create(ctx, o)
	if err != nil {
		return err
	}
	m.lab, m.nodes = l, l.Site(1).Nodes()
	token, err := sitetoken.Generate("bench", 3, time.Time{})
	if err != nil {
		return err
	}
	m.token = token.Full()
	args := []string{"--token", m.token, "--vip", "auto"}
	if !m.subject.atoll() {
		args = nil
		for _, n := range m.nodes {
			args = append(args, n.Hostname()+"="+n.Address().String())
		}
	}
	for _, n := range m.nodes {
		if err := n.Configure(func(c *lab.Config) { c.Args = args }); err != nil {
			return err
		}
		if m.subject.atoll() {
			continue
		}
		if err := errors.Join(n.PowerOn(ctx), gauge.CopyPrograms(n, m.subject.programs)); err != nil {
			return err
		}
		if _, err := n.Exec(ctx, "sync"); err != nil { // the programs shall outlive a power cut
			return err
		}
	}
	return nil
}

// sharedRoots are authorities and keys for all nodes of a site.
func sharedRoots() (string, error) {
	dir, err := os.MkdirTemp("", "roots")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	if err := pki.MakeRoots(dir, pki.NewClock(dir, time.Time{})); err != nil {
		return "", err
	}
	roots, err := pki.ExportRoots(dir)
	if err != nil {
		return "", err
	}
	data, err := json.Marshal(roots)
	return string(data), err
}

func (m *measurement) start(ctx context.Context, nodes ...*lab.Node) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, n := range nodes {
		g.Go(func() error { return n.Start(ctx) })
	}
	return g.Wait()
}

func (m *measurement) ready(ctx context.Context, nodes ...*lab.Node) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stepWithin, errors.New("it took too long"))
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	for _, n := range nodes {
		g.Go(func() error { return n.WaitReady(ctx) })
	}
	return g.Wait()
}

// await looks until there is nothing wrong, and returns when that was.
func await(ctx context.Context, what string, look func(context.Context) error) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	for {
		err := look(ctx)
		if err == nil {
			return time.Now(), nil
		}
		select {
		case <-ctx.Done():
			return time.Time{}, fmt.Errorf("%s did not come: %w", what, err)
		case <-time.After(pollEvery):
		}
	}
}

// idle reads what the three use when nothing happens.
func (m *measurement) idle(ctx context.Context) error {
	time.Sleep(m.options.settle)
	var sum Idle
	type start struct {
		pids   []int
		device string
		cpu    float64
		disk   gauge.Disk
	}
	begin := map[*lab.Node]start{}
	for _, n := range m.nodes {
		pids, err := gauge.Parts(n, !m.subject.atoll())
		if err != nil {
			return err
		}
		for _, pid := range pids {
			pss, _, err := gauge.Memory(pid)
			if err != nil {
				return err
			}
			sum.PSS += pss
		}
		device, err := gauge.Device(n)
		if err != nil {
			return err
		}
		begin[n] = start{pids, device, gauge.CPU(pids), gauge.DiskOf(device)}
	}
	began := time.Now()
	time.Sleep(m.options.idle)
	took := time.Since(began)
	for n, s := range begin {
		disk := gauge.DiskOf(s.device)
		sum.CPU += 100 * (gauge.CPU(s.pids) - s.cpu) / took.Seconds()
		sum.Written += float64(disk.Sectors-s.disk.Sectors) / 2048 / took.Minutes()
		sum.Flushes += float64(disk.Flushes-s.disk.Flushes) / took.Seconds()
		_ = n
	}
	count := float64(len(m.nodes))
	m.results.Idle[m.subject.name] = Idle{sum.PSS / count, sum.CPU / count, sum.Written / count, sum.Flushes / count, gauge.Now()}
	fmt.Fprintf(os.Stderr, "%-6s idle: %+v\n", m.subject.name, m.results.Idle[m.subject.name])
	return nil
}
