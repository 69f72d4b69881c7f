package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Options say what to start.
type Options struct {
	Subject  Subject
	Members  int    // 1 without it
	Dir      string // must exist; a folder for each member is made in it
	Proxied  bool   // put proxies in front of the peer ports; see Net
	TLS      TLS    // of the client ports
	Progress string // interval of unasked watch progress, such as "1s"
	Args     []string

	// Mount, when set, is called for each member's folder before anything is in it, and returns what undoes it.
	Mount func(dir string) (unmount func() error, err error)
}

// Cluster is a few members, started together.
type Cluster struct {
	Members []*Member
	Net     *Net // nil unless proxied

	opts     Options
	ports    ports
	unmounts []func() error
}

// New lays out a cluster without starting it.
func New(opts Options) (*Cluster, error) {
	if opts.Members == 0 {
		opts.Members = 1
	}
	// A build that happens meanwhile must not give restarted members another program.
	if pinned := filepath.Join(opts.Dir, "program"); os.Link(opts.Subject.Program, pinned) == nil {
		opts.Subject.Program = pinned
	}
	c := &Cluster{opts: opts}
	if opts.Proxied {
		c.Net = newNet(c.callers)
	}
	for range opts.Members {
		if _, err := c.place(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	initial := c.initial()
	for _, m := range c.Members {
		m.spec.initial = initial
	}
	return c, nil
}

// Start lays out a cluster, starts it and waits until every member answers.
func Start(ctx context.Context, opts Options) (*Cluster, error) {
	c, err := New(opts)
	if err != nil {
		return nil, err
	}
	for _, m := range c.Members {
		if err := m.Start(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.WaitReady(ctx, c.Members...); err != nil {
		for _, m := range c.Members {
			err = errors.Join(err, fmt.Errorf("log of %s: %s", m.Name, m.LogTail(15)))
		}
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// place makes the folder and the addresses of one more member.
func (c *Cluster) place() (*Member, error) {
	m := &Member{Name: fmt.Sprintf("n%d", len(c.Members)+1), subject: c.opts.Subject}
	m.Dir = filepath.Join(c.opts.Dir, m.Name)
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		return nil, err
	}
	data := filepath.Join(m.Dir, "disk")
	if err := os.MkdirAll(data, 0o700); err != nil {
		return nil, err
	}
	if c.opts.Mount != nil {
		unmount, err := c.opts.Mount(data)
		if err != nil {
			return nil, fmt.Errorf("mount %s: %w", data, err)
		}
		c.unmounts = append(c.unmounts, unmount)
	}
	m.spec = spec{name: m.Name, dataDir: filepath.Join(data, "data"), tls: c.opts.TLS, progress: c.opts.Progress, extra: c.opts.Args}
	var err error
	if m.spec.client, err = c.ports.free(); err != nil {
		return nil, err
	}
	if m.spec.peer, err = c.ports.free(); err != nil {
		return nil, err
	}
	m.spec.advertised = m.spec.peer
	c.Members = append(c.Members, m)
	if c.Net != nil {
		if m.spec.advertised, err = c.ports.free(); err != nil {
			return nil, err
		}
		if err := c.Net.listen(len(c.Members)-1, m.spec.advertised, m.spec.peer); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (c *Cluster) initial() []string {
	initial := make([]string, 0, len(c.Members))
	for _, m := range c.Members {
		initial = append(initial, m.Name+"="+m.spec.advertised)
	}
	return initial
}

// Place lays out one more member, which is to join: the caller adds its PeerAddress to the group, then starts it.
func (c *Cluster) Place() (*Member, error) {
	m, err := c.place()
	if err != nil {
		return nil, err
	}
	m.spec.joining = true
	m.spec.initial = c.initial()
	return m, nil
}

// Drop ends a member for good and forgets it in the lists of members placed later; its folder stays until Close.
func (c *Cluster) Drop(m *Member) error {
	for i, one := range c.Members {
		if one == m {
			c.Members[i] = &Member{Name: m.Name, Dir: m.Dir, subject: m.subject, spec: m.spec}
		}
	}
	return m.Kill()
}

// callers tells the proxies which process is which member.
func (c *Cluster) callers() []int {
	pids := make([]int, len(c.Members))
	for i, m := range c.Members {
		pids[i] = m.PID()
	}
	return pids
}

// WaitReady waits until each of the members answers a linearizable read by itself.
func (c *Cluster) WaitReady(ctx context.Context, members ...*Member) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, m := range members {
		g.Go(func() error { return m.waitReady(ctx) })
	}
	return g.Wait()
}

func (m *Member) waitReady(ctx context.Context) error {
	client, err := m.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := client.Get(try, "ready")
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w; last: %w", m.Name, ctx.Err(), err)
		case <-m.Exited():
			return fmt.Errorf("wait for %s: it ended: %w", m.Name, m.ExitError())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// WaitNoAlarm waits until the group has noticed that there is room again: by itself, because nobody is there to tell it.
func (c *Cluster) WaitNoAlarm(ctx context.Context) error {
	client, err := c.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		alarms, err := client.AlarmList(ctx)
		if err == nil && len(alarms.Alarms) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("there is room again, and still an alarm: %v, %w", alarms, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// Client returns a client of this member alone. The caller closes it.
func (m *Member) Client() (*clientv3.Client, error) { return m.clientOf([]string{m.URL()}) }

func (m *Member) clientOf(urls []string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints: urls, DialTimeout: 5 * time.Second, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
		Logger: zap.NewNop(),
		// gRPC's own pauses, of a second and more, would be most of the time until a member is found ready.
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 25 * time.Millisecond, Multiplier: 1.05, MaxDelay: time.Second}, MinConnectTimeout: 20 * time.Second,
		})},
	}
	if m.spec.tls != (TLS{}) {
		// The member may ask for a certificate of its own authority. That it shows the right one is not what is tested.
		pair, err := tls.LoadX509KeyPair(m.spec.tls.Cert, m.spec.tls.Key)
		if err != nil {
			return nil, err
		}
		config.TLS = &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
	}
	return clientv3.New(config)
}

// Client returns a client that knows every member. The caller closes it.
func (c *Cluster) Client() (*clientv3.Client, error) {
	var urls []string
	for _, m := range c.Members {
		urls = append(urls, m.URL())
	}
	return c.Members[0].clientOf(urls)
}

// Leader waits until the running members agree on a leader, and returns it. The single member of a subject that knows no leaders is it.
func (c *Cluster) Leader(ctx context.Context) (*Member, error) {
	if !c.opts.Subject.Grouped() {
		return c.Members[0], nil
	}
	for {
		m, err := c.leaderNow(ctx)
		if m != nil {
			return m, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a leader: %w; last: %w", ctx.Err(), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (c *Cluster) leaderNow(ctx context.Context) (*Member, error) {
	var leader uint64
	ids := map[uint64]*Member{}
	for _, m := range c.Members {
		if !m.Running() {
			continue
		}
		status, err := m.Status(ctx)
		if err != nil {
			return nil, err
		}
		if leader != 0 && status.Leader != leader {
			return nil, fmt.Errorf("%s follows %x, others %x", m.Name, status.Leader, leader)
		}
		leader = status.Leader
		ids[status.Header.MemberId] = m
	}
	if ids[leader] == nil {
		return nil, fmt.Errorf("the leader is %x, which does not run", leader)
	}
	return ids[leader], nil
}

// Status asks the member for its own.
func (m *Member) Status(ctx context.Context) (*clientv3.StatusResponse, error) {
	client, err := m.Client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return client.Status(ctx, m.URL())
}

// Followers are the running members that do not lead.
func (c *Cluster) Followers(ctx context.Context) ([]*Member, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	var others []*Member
	for _, m := range c.Members {
		if m != leader && m.Running() {
			others = append(others, m)
		}
	}
	return others, nil
}

// Close kills what runs and takes down proxies and mounts. Files stay, in the caller's folder.
func (c *Cluster) Close() error {
	var errs []error
	for _, m := range c.Members {
		errs = append(errs, m.Kill())
	}
	if c.Net != nil {
		errs = append(errs, c.Net.close())
	}
	for _, unmount := range c.unmounts {
		errs = append(errs, unmount())
	}
	c.ports.release()
	return errors.Join(errs...)
}
