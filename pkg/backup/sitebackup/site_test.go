package sitebackup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/backup/sitebackup"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// site is two servers with real services, which talk HTTP to each other and back up to a directory. Its volumes and its
// datastore are in memory. It runs in a synctest bubble.
type site struct {
	*testing.T
	dir        string // the destination
	mark       string
	key, owner *age.X25519Identity
	servers    map[string]*sitebackup.Service

	mu        sync.Mutex
	spec      *settings.Backups
	leader    string
	former    []*age.X25519Identity
	kv        map[string][]byte
	volumes   []*volume
	unlisted  bool // the cache of volumes is empty
	offline   bool
	obstacle  error // to a swap
	closed    error // why the site cannot trade
	views     int
	snapshots int
}

type volume struct {
	api.Volume
	data      []byte
	broken    bool
	hangs     bool // a freeze waits for copies
	readDelay time.Duration
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKey(t *testing.T) *age.X25519Identity {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	return key
}

func newSite(t *testing.T, dir string, key *age.X25519Identity) *site {
	s := &site{T: t, dir: dir, mark: filepath.Join(t.TempDir(), "mark"), key: key, owner: newKey(t), kv: map[string][]byte{}}
	s.spec = &settings.Backups{Destination: backup.Directory, Recipients: []string{s.owner.Recipient().String()}}
	s.servers = map[string]*sitebackup.Service{}
	listeners := map[string]pipeListener{}
	transport := &http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		near, far := net.Pipe()
		listeners[address].conns <- far
		return near, nil
	}}
	var running sync.WaitGroup
	t.Cleanup(func() {
		time.Sleep(time.Second) // net/http drains a closed response for 50 ms, and the bubble's clock stops at its end
		transport.CloseIdleConnections()
		running.Wait()
	})
	for _, node := range []string{"n1", "n2"} {
		service := sitebackup.New(sitebackup.Config{
			Node: node, Site: "shop", CacheDir: t.TempDir(), RestoredMark: s.mark, RecoveredMark: s.mark + "-recovered", Reopen: s.reopen, Log: slog.New(slog.DiscardHandler),
			Settings:   func() *settings.Backups { defer s.lock()(); return s.spec },
			Leads:      func() bool { defer s.lock()(); return s.leader == node },
			SiteKey:    func(context.Context) (*age.X25519Identity, error) { defer s.lock()(); return s.key, nil },
			FormerKeys: func() ([]*age.X25519Identity, error) { defer s.lock()(); return s.former, nil },
			Snapshot:   s.snapshot, Freeze: func(ctx context.Context, id string) (sitebackup.View, error) { return s.freeze(ctx, node, id) },
			Closed: func(context.Context) error { defer s.lock()(); return s.closed }, MixedVersions: func() string { return "" },
			Volumes: s, Swaps: s, Claims: s, KV: s, Servers: servers{s, &http.Client{Transport: transport}},
			Directories: []string{dir}, CheckDirectory: s.checkDirectory,
		})
		s.servers[node], listeners[node+":80"] = service, pipeListener{t.Context(), make(chan net.Conn)}
		listener := listeners[node+":80"]
		running.Go(func() { _ = service.Run(t.Context(), func() {}) })
		running.Go(func() { _ = http.Serve(listener, service.PeerHandler()) })
	}
	return s
}

type pipeListener struct {
	ctx   context.Context
	conns chan net.Conn
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}
func (pipeListener) Close() error   { return nil }
func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

type servers struct {
	site   *site
	client *http.Client
}

func (s servers) Client() *http.Client { return s.client }

func (s servers) URL(_ context.Context, node string) (string, error) {
	defer s.site.lock()()
	if node == "" {
		node = s.site.leader
	}
	return "http://" + node, nil
}

func (s *site) lock() func() { s.mu.Lock(); return s.mu.Unlock }

// change edits the site, and lets time pass.
func (s *site) change(wait time.Duration, edit func()) {
	s.mu.Lock()
	edit()
	s.mu.Unlock()
	time.Sleep(wait)
}

// add is called within change.
func (s *site) add(claim, owner string) *volume {
	v := &volume{data: make([]byte, 1<<20), Volume: api.Volume{
		ID: "pv-" + claim, Namespace: "shop", Claim: claim, Owner: owner, SizeBytes: 1 << 20, State: api.Healthy, Created: time.Now(),
	}}
	_, _ = rand.Read(v.data[:64<<10])
	s.volumes = append(s.volumes, v)
	return v
}

func (s *site) find(id string) *volume {
	return s.volumes[slices.IndexFunc(s.volumes, func(v *volume) bool { return v.ID == id })]
}

// do sends a command to the server that does not lead.
func (s *site) do(r command.Request) ([]command.Backup, error) {
	s.mu.Lock()
	follower := map[string]string{"n1": "n2", "n2": "n1"}[s.leader]
	s.mu.Unlock()
	response, err := s.servers[follower].Do(s.Context(), r)
	return response.Backups, err
}

func (s *site) backups() []command.Backup {
	s.Helper()
	backups, err := s.do(command.Request{Operation: command.List})
	must(s.T, err)
	return backups
}

func (s *site) checkDirectory(context.Context, string) error {
	defer s.lock()()
	if s.offline {
		return errors.New("the share is not mounted")
	}
	return nil
}

func (s *site) snapshot(context.Context, []age.Recipient) (*os.File, error) {
	defer s.lock()()
	s.snapshots++
	path := filepath.Join(filepath.Dir(s.mark), "snapshot")
	if err := os.WriteFile(path, []byte(rand.Text()), 0o600); err != nil {
		return nil, err
	}
	return os.Open(path)
}

type view struct {
	repository.View
	site  *site
	delay time.Duration
}

func (v view) ReadAt(p []byte, offset int64) (int, error) {
	time.Sleep(v.delay)
	return v.View.ReadAt(p, offset)
}

func (v view) Close() error { defer v.site.lock()(); v.site.views--; return nil }

func (s *site) freeze(ctx context.Context, node, id string) (sitebackup.View, error) {
	defer s.lock()()
	v := s.find(id)
	if v.hangs {
		s.mu.Unlock()
		<-ctx.Done()
		s.mu.Lock()
		return nil, ctx.Err()
	}
	if v.broken || v.Owner != node {
		return nil, errors.New("no current copy answers")
	}
	s.views++
	return view{repository.FileView(bytes.NewReader(bytes.Clone(v.data)), int64(len(v.data))), s, v.readDelay}, nil
}

func (s *site) List(context.Context) (all []api.Volume, err error) {
	defer s.lock()()
	for _, v := range s.volumes {
		if !s.unlisted {
			all = append(all, v.Volume)
		}
	}
	return all, nil
}

type buffer []byte

func (b buffer) WriteAt(p []byte, offset int64) (int, error) { return copy(b[offset:], p), nil }

func (s *site) Fill(ctx context.Context, id string, _ api.Resumer, write func(context.Context, io.WriterAt) error) error {
	data := make(buffer, 1<<20)
	if err := write(ctx, data); err != nil {
		return err
	}
	defer s.lock()()
	if !slices.ContainsFunc(s.volumes, func(v *volume) bool { return v.ID == id }) {
		return api.ErrNotFound
	}
	v := s.find(id)
	v.data, v.State, v.Filled = data, api.Healthy, time.Now()
	return nil
}

func (s *site) Reset(_ context.Context, id string, source *api.Source) error {
	defer s.lock()()
	v := s.find(id)
	v.data, v.State, v.Lost, v.Source, v.Filled = nil, api.Filling, false, source, time.Time{}
	return nil
}

func (s *site) Bound(context.Context) (replicated, others []string, err error) {
	defer s.lock()()
	for _, v := range s.volumes {
		if v.Claim != "" {
			replicated = append(replicated, "shop/"+v.Claim)
		}
	}
	return replicated, []string{"shop/cache"}, nil
}

func (s *site) Create(ctx context.Context, _, name, _ string, _ int64, annotations map[string]string) error {
	source, _, err := s.servers["n2"].Resolve(ctx, api.Claim{Annotations: annotations})
	if err != nil {
		return err
	}
	s.change(0, func() { s.add(name, "n2") })
	return s.Reset(ctx, "pv-"+name, source)
}

func (s *site) Get(_ context.Context, key string, _ bool) ([]byte, error) {
	defer s.lock()()
	return s.kv[key], nil
}

func (s *site) Put(_ context.Context, key string, value []byte) error {
	defer s.lock()()
	s.kv[key] = value
	return nil
}

func (s *site) Delete(_ context.Context, key string) error {
	defer s.lock()()
	delete(s.kv, key)
	return nil
}

func (*site) ClassFor(context.Context, string, string, string) (string, error) {
	return api.ClassName, nil
}
