package images_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/images/holder"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/stager"
	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// diskMiB leaves 100 MiB for images: staging keeps 5 % and 128 MiB free.
const diskMiB = 240

// site is three nodes on loopback addresses, each with a containerd and a disk of its own. n1 leads.
type site struct {
	t        *testing.T
	nodes    []*node
	port     uint16
	ca       *authority
	stager   *stager.Stager
	hub      *hub
	registry *imagetest.Registry
	host     string // of registry

	mu      sync.Mutex
	objects []*corev1.Node
}

type node struct {
	name, dir string
	store     *store.Store
	holder    *holder.Holder
	kubelet   cri.ImageServiceClient // the service that the kubelet uses
}

var must = checktest.NoError

func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// background runs work until the test ends.
func background(t *testing.T, work func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func newSite(t *testing.T) *site {
	needtest.Mounts(t)
	binary, err := filepath.Abs("../../bin/atoll")
	must(t, err)
	if _, err := os.Stat(binary); err != nil {
		t.Skip("needs bin/atoll: run make build")
	}
	s := &site{t: t, ca: newAuthority(t), hub: &hub{}, registry: &imagetest.Registry{Password: "hush"}}
	web := httptest.NewServer(s.registry)
	t.Cleanup(web.Close)
	s.host = strings.TrimPrefix(web.URL, "http://")
	for i := range 3 {
		name := fmt.Sprintf("n%d", i+1)
		s.objects = append(s.objects, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"name": name}},
			Spec:       corev1.NodeSpec{PodCIDR: fmt.Sprintf("127.0.%d.0/24", i+1)},
		})
	}
	for _, object := range s.objects {
		s.nodes = append(s.nodes, s.startNode(binary, object))
	}
	leader := s.nodes[0]
	asServer := s.client(leader.name, s.ca.issue(t, "server"))
	s.stager = stager.New(stager.Config{
		Self: leader.name, Nodes: s.list, Worker: asServer.Worker, Store: leader.store, Neighbours: asServer, Log: logOf(t, "stager"),
		Credentials: func(_ string, secrets []corev1.Secret) (all []*cri.AuthConfig, _ error) {
			for _, secret := range secrets {
				all = append(all, &cri.AuthConfig{Username: "till", Password: string(secret.Data["password"])})
			}
			return all, nil
		},
	})
	background(t, func(ctx context.Context) error { s.stager.Run(ctx, s.hub, func() {}); return nil })
	return s
}

func logOf(t *testing.T, name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", name)
}

func (s *site) list() []*corev1.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]*corev1.Node(nil), s.objects...)
}

// change edits a Node object until the test t ends.
func (s *site) change(t *testing.T, i int, edit func(*corev1.Node)) (undo func()) {
	set := func(object *corev1.Node) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.objects[i] = object
		s.stager.Wake()
	}
	old := s.list()[i]
	edited := old.DeepCopy()
	edit(edited)
	set(edited)
	undo = func() { set(old) }
	t.Cleanup(undo)
	return undo
}

func (s *site) startNode(binary string, self *corev1.Node) *node {
	t := s.t
	dir, err := os.MkdirTemp("", "atoll") // the path of a socket is limited to 107 bytes
	must(t, err)
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", diskMiB)))
	t.Cleanup(func() { must(t, errors.Join(unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir))) })
	must(t, os.WriteFile(dir+"/config.toml", fmt.Appendf(nil, `version = 3
root = "%[1]s/root"
state = "%[1]s/state"
disabled_plugins = ["io.containerd.nri.v1.nri"]
grpc.address = "%[1]s/c.sock"
ttrpc.address = "%[1]s/t.sock"
[plugins]
"io.containerd.internal.v1.opt".path = "%[1]s/opt"
"io.containerd.cri.v1.images" = {snapshotter = "overlayfs", use_local_image_pull = true, registry = {config_path = "%[1]s/hosts"}}
"io.containerd.cri.v1.runtime".cni.conf_dir = "%[1]s/cni"
`, dir), 0o600))
	var output bytes.Buffer
	daemon := exec.Command(binary, "containerd", "--config", dir+"/config.toml")
	daemon.Stderr, daemon.SysProcAttr = &output, &unix.SysProcAttr{Pdeathsig: unix.SIGKILL, Cloneflags: unix.CLONE_NEWNS}
	must(t, daemon.Start())
	t.Cleanup(func() {
		_ = daemon.Process.Kill()
		_ = daemon.Wait() // it reports the signal
		if t.Failed() {
			t.Logf("containerd of %s:\n%s", self.Name, output.Bytes()[max(0, output.Len()-2000):])
		}
	})

	n := &node{name: self.Name, dir: dir}
	n.store, err = store.New(store.Config{Socket: dir + "/c.sock", Snapshotter: "overlayfs", Root: dir, Downloads: dir + "/downloads", Node: n.name})
	must(t, err)
	t.Cleanup(func() { _ = n.store.Close() })
	l, err := net.Listen("tcp", netip.AddrPortFrom(peers.Address(self), s.port).String())
	must(t, err)
	s.port = l.Addr().(*net.TCPAddr).AddrPort().Port()
	client := s.client(n.name, s.ca.issue(t, "node:"+n.name, "nodes"))
	n.holder = holder.New(holder.Config{
		Store: n.store, Neighbours: client, File: dir + "/staged.json", Log: logOf(t, n.name),
	})
	background(t, func(ctx context.Context) error { return n.holder.Run(ctx, func() {}) })
	peer.Register(client.Peers, n.holder.Library(), n.holder)
	background(t, func(ctx context.Context) error { return client.Peers.Serve(ctx, l) })
	background(t, func(ctx context.Context) error { return n.holder.ServeKubelet(ctx, dir+"/cri.sock", func() {}) })
	conn, err := grpc.NewClient("unix://"+dir+"/cri.sock", grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	n.kubelet = cri.NewImageServiceClient(conn)
	eventually(t, "containerd answers", func() error {
		_, err := n.kubelet.ListImages(t.Context(), &cri.ListImagesRequest{})
		return err
	})
	return n
}

// image returns what the kubelet finds under ref, or nil.
func (n *node) image(t *testing.T, ref string) *cri.Image {
	t.Helper()
	resp, err := n.kubelet.ImageStatus(t.Context(), &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: ref}})
	must(t, err)
	return resp.GetImage()
}

func (n *node) pull(t *testing.T, ref, password string) (id string, err error) {
	req := &cri.PullImageRequest{Image: &cri.ImageSpec{Image: ref}}
	if password != "" {
		req.Auth = &cri.AuthConfig{Username: "till", Password: password}
	}
	resp, err := n.kubelet.PullImage(t.Context(), req)
	return resp.GetImageRef(), err
}

func (n *node) blobFile(d digest.Digest) string {
	return filepath.Join(n.dir, "root/io.containerd.content.v1.content/blobs/sha256", d.Encoded())
}

// unpacked returns the files of the given name in all snapshots.
func (n *node) unpacked(t *testing.T, name string) []string {
	files, err := filepath.Glob(filepath.Join(n.dir, "root/io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs", name))
	must(t, err)
	return files
}

// await waits until the progress of the set with the given bundle satisfies ok.
func (s *site) await(t *testing.T, bundle string, ok func(staging.Progress) bool) (p staging.Progress) {
	t.Helper()
	eventually(t, "progress of "+bundle, func() error {
		if p = s.stager.Progress("app", bundle); !ok(p) {
			return fmt.Errorf("it is %+v", p)
		}
		return nil
	})
	return p
}

func complete(p staging.Progress) bool { return p.Complete }
func troubled(p staging.Progress) bool { return p.Problem != nil }

func setOf(bundle string, role staging.Role, images ...staging.Image) staging.Set {
	return staging.Set{App: "app", Bundle: bundle, Role: role, Images: images}
}

// hub is an imagesource.Source. It sends a plain tar whenever it is offered a base, as a delta would yield.
type hub struct {
	imagetest.Registry
	down    atomic.Bool
	resumed atomic.Int64 // size of the last partial download that Fetch has found
}

// add returns the use of an image as a release pins it.
func (h *hub) add(name string, img imagetest.Image) staging.Image {
	h.Push(name, img)
	return staging.Image{Reference: "hub.test/" + name + "@" + img.Digest.String(), Digest: img.Digest.String()}
}

func (h *hub) Manifest(_ context.Context, _, d string) ([]byte, error) {
	if h.down.Load() {
		return nil, errors.New("the uplink is down")
	}
	if data := h.Blob(digest.Digest(d)); data != nil {
		return data, nil
	}
	return nil, imagesource.ErrNotFound
}

func (h *hub) Fetch(ctx context.Context, req imagesource.Request) (imagesource.Result, error) {
	data, err := h.Manifest(ctx, req.Image, req.Digest)
	if err == nil && len(req.Bases) > 0 {
		var base io.ReadCloser
		if base, err = req.Bases[0].Open(); err == nil {
			_, err = io.Copy(io.Discard, base)
			err = errors.Join(err, base.Close())
		}
		plain, zipErr := gzip.NewReader(bytes.NewReader(data))
		if err = errors.Join(err, zipErr); err == nil {
			data, err = io.ReadAll(plain)
		}
	}
	if err != nil {
		return imagesource.Result{}, err
	}
	if info, err := os.Stat(filepath.Join(req.Dir, digest.Digest(req.Digest).Encoded()+".partial")); err == nil {
		h.resumed.Store(info.Size())
	}
	if req.Progress != nil {
		req.Progress(req.Size, req.Size)
	}
	result := imagesource.Result{
		Path:  filepath.Join(req.Dir, digest.Digest(req.Digest).Encoded()+".blob"),
		Plain: len(req.Bases) > 0, Digest: digest.FromBytes(data).String(), Size: int64(len(data)),
	}
	return result, os.WriteFile(result.Path, data, 0o600)
}

// authority is a site's client CA.
type authority struct {
	file string
	pair *certtest.Pair
}

func newAuthority(t *testing.T) *authority {
	ca := certtest.NewCA()
	return &authority{file: ca.File(t), pair: ca}
}

// issue returns a file with a client certificate and its key.
func (a *authority) issue(t *testing.T, name string, groups ...string) string {
	return certtest.Issue(a.pair, name, x509.Certificate{
		Subject: pkix.Name{Organization: groups}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}).File(t)
}

// client calls from a node with the certificate in file.
func (s *site) client(node, file string) *peer.Client {
	network := peers.New(peers.Config{
		Name: func() string { return node }, Port: s.port, CAFile: s.ca.file,
		NodeFile: file, NodePrefix: "node:", NodeGroup: "nodes", ServerUser: "server",
	})
	network.UseNodes(s.list)
	return &peer.Client{Peers: network, As: peers.PodNodes}
}
