package supervisor_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

// binVariable names a directory with the replicator and the host's ext4 tools.
const binVariable = "SUPERVISOR_TEST_BIN"

// TestMain runs the tests in a mount namespace of their own, so that a failure leaves no mount on the machine.
func TestMain(m *testing.M) {
	if os.Getenv(binVariable) != "" {
		os.Exit(m.Run())
	}
	if needtest.CheckMounts() != nil || loop.CheckHost() != nil {
		os.Exit(m.Run()) // each test says why it is skipped
	}
	if err := runInNamespace(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runInNamespace() error {
	bin, err := os.MkdirTemp("", "replicator")
	if err != nil {
		return err
	}
	defer os.RemoveAll(bin)
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(bin, supervisor.BinaryName), "../../ingress/atoll-ingress")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the replicator: %w: %s", err, out)
	}
	for _, tool := range []string{"mke2fs", "e2fsck", "resize2fs", "mount", "umount", "rmdir", "fstrim"} {
		path, err := exec.LookPath(tool)
		if err != nil {
			path = "/sbin/" + tool
		}
		if err := os.Symlink(path, filepath.Join(bin, tool)); err != nil {
			return err
		}
	}
	tests := exec.Command(os.Args[0], os.Args[1:]...)
	tests.Env, tests.Stdout, tests.Stderr = append(os.Environ(), binVariable+"="+bin), os.Stdout, os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	return tests.Run()
}

// site is real supervisors and replicators around a map that stands for the datastore.
type site struct {
	*testing.T
	ctx   context.Context
	nodes []*node
	peers map[string]control.Peer

	mu      sync.Mutex
	records map[string]record.Record
	removed []string
}

type node struct {
	*supervisor.Supervisor // replaced under the site's mu
	site                   *site
	name, dir, binary      string
	tls                    control.Credentials
	stop                   func()
}

func newSite(t *testing.T, nodes int) *site {
	t.Helper()
	needtest.Mounts(t)
	if os.Getenv(binVariable) == "" {
		t.Skipf("needs root, FUSE and loop devices: %v", loop.CheckHost())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute) // an emulated processor needs minutes
	t.Cleanup(cancel)
	s := &site{T: t, ctx: ctx, peers: map[string]control.Peer{}, records: map[string]record.Record{}}
	issue := newCA()
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		s.peers[name] = control.Peer{Address: porttest.Reserve(t).String(), CommonName: "server:" + name}
		n := &node{site: s, name: name, dir: t.TempDir(), tls: issue("server:" + name)}
		n.binary = filepath.Join(os.Getenv(binVariable), supervisor.BinaryName)
		s.nodes = append(s.nodes, n)
	}
	for _, n := range s.nodes {
		n.start()
		t.Cleanup(func() {
			n.stop()
			n.kill()
			_ = syscall.Unmount(n.mountDir(), syscall.MNT_DETACH)
			if log, _ := os.ReadFile(filepath.Join(n.dir, "volumes", "replicator.log")); t.Failed() {
				t.Logf("%s:\n%s", n.name, log)
			}
		})
	}
	return s
}

func newCA() (issue func(commonName string) control.Credentials) {
	ca := certtest.NewCA()
	return func(commonName string) control.Credentials {
		pair := certtest.Issue(ca, commonName, x509.Certificate{})
		return control.Credentials{CA: ca.CertPEM, Certificate: pair.CertPEM, Key: pair.KeyPEM}
	}
}

var check = checktest.NoError

// update changes the datastore and tells every node.
func (s *site) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	for _, n := range s.nodes {
		if n.Supervisor != nil {
			n.Apply(control.Desired{
				Node: n.name, Listen: s.peers[n.name].Address, Peers: s.peers, TLS: n.tls,
				Volumes: slices.Collect(maps.Values(s.records)), Remove: s.removed,
			})
		}
	}
}

func (s *site) swap(_ context.Context, old, next record.Record) (stored record.Record, err error) {
	s.update(func() {
		if s.records[old.ID].Equal(old) {
			s.records[old.ID] = next
		} else {
			err = record.ErrConflict
		}
		stored = s.records[old.ID]
	})
	return stored, err
}

// create places a volume on every node, with the first as its owner.
func (s *site) create(id string, sizeBytes int64) {
	r, err := record.New(id, sizeBytes, "n1", slices.Collect(maps.Keys(s.peers)), false)
	check(s, err)
	s.update(func() { s.records[id] = r })
}

func (s *site) eventually(what string, done func() bool) {
	s.Helper()
	for ; !done(); time.Sleep(10 * time.Millisecond) {
		if s.ctx.Err() != nil {
			s.Fatalf("still waiting until %s", what)
		}
	}
}

// start is a start of atoll, and stop its end.
func (n *node) start() {
	next := supervisor.New(supervisor.Config{
		Dir: filepath.Join(n.dir, "volumes"), Binary: n.binary, Tools: ext4.Tools{Dir: os.Getenv(binVariable)}, Swap: n.site.swap,
	}, slog.New(slog.NewTextHandler(n.site.Output(), nil)).With("node", n.name))
	n.site.update(func() { n.Supervisor = next })
	ctx, cancel := context.WithCancel(n.site.ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = next.Run(ctx, func() {}) })
	n.stop = func() {
		cancel()
		running.Wait()
	}
}

// pid returns the ID of the process whose working directory is the node's, or 0.
func (n *node) pid() int {
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); dir == filepath.Join(n.dir, "volumes") {
			pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
			return pid
		}
	}
	return 0
}

func (n *node) kill() {
	if pid := n.pid(); pid != 0 {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		n.site.eventually("the replicator has ended", func() bool { return n.pid() != pid })
	}
}

func (n *node) await(what string, done func(supervisor.State) bool) {
	n.site.Helper()
	if state, err := n.Await(n.site.ctx, done); err != nil {
		n.site.Fatalf("%s: still waiting until %s: %+v", n.name, what, state)
	}
}

func (n *node) mountDir() string { return filepath.Join(n.dir, "mount") }

func (n *node) request(id string) supervisor.MountRequest {
	s := n.site
	s.mu.Lock()
	defer s.mu.Unlock()
	request := supervisor.MountRequest{Volume: id, Dir: n.mountDir()}
	if !s.records[id].Formatted {
		request.Formatted = func(context.Context) error {
			s.update(func() { s.records[id] = s.records[id].WithFormatted() })
			return nil
		}
	}
	return request
}

func (n *node) mount(id string) {
	n.site.Helper()
	check(n.site, n.Mount(n.site.ctx, n.request(id)))
}

// mounts returns the node's own; the nodes of a test share a mount table.
func (n *node) mounts() []supervisor.Mount {
	all, err := n.Mounts()
	check(n.site, err)
	return slices.DeleteFunc(all, func(m supervisor.Mount) bool { return m.Dir != n.mountDir() })
}

func (n *node) write(name, content string) error {
	f, err := os.Create(filepath.Join(n.mountDir(), name))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(content); err != nil {
		return err
	}
	return f.Sync()
}

func (n *node) expect(name, content string) {
	n.site.Helper()
	if got, err := os.ReadFile(filepath.Join(n.mountDir(), name)); err != nil || string(got) != content {
		n.site.Fatalf("%s on %s holds %.40q, want %.40q: %v", name, n.name, got, content, err)
	}
}

// attached counts the machine's loop devices of a volume.
func attached(t testing.TB, id string) int {
	devices, err := loop.List()
	check(t, err)
	return len(slices.DeleteFunc(devices, func(d loop.Bound) bool { return !strings.HasSuffix(d.File, "."+id) }))
}
