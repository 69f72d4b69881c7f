package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	imagesDir     = "/var/lib/atoll/agent/images/"
	containerdDir = "/var/lib/atoll/agent/containerd/"
	mirrored      = "mirrored.atoll.test"
)

// imageSite is a site whose disks lose unsynced data at a power cut, and a registry.
type imageSite struct {
	*site
	n2           *lab.Node
	registry     *imagetest.Registry
	registryHost string
	program      []byte
}

func newImageSite(t *testing.T) *imageSite {
	l := newLab(t, lab.Options{Nodes: 2, DiskMB: 3000})
	s := &imageSite{site: &site{lab: l, n1: l.Site(1).Node(1)}, n2: l.Site(1).Node(2), registry: &imagetest.Registry{}}
	var err error
	s.program, err = os.ReadFile(filepath.Join(filepath.Dir(archives(t)[images.Tool]), "programs", "tool"))
	must(t, err)
	server := httptest.NewServer(s.registry)
	t.Cleanup(server.Close)
	s.registryHost = strings.TrimPrefix(reachable(t, server.URL, s.n1), "http://")
	powerUp(t, s.n1)
	s.connect(t)
	s.namespaceNamed(t, "shop", nil)
	return s
}

// probeImage has one layer, which no other image shares: the file /NAME and a program that waits.
type probeImage struct {
	imagetest.Image
	name, ref string
}

func (i probeImage) content() []byte { return bytes.Repeat([]byte(i.name), 1<<16) }

func (s *imageSite) image(host, name string) probeImage {
	img := probeImage{name: name, ref: host + "/" + name + ":1"}
	img.Image = imagetest.Build([]imagetest.Layer{{"bin/app": s.program, name: img.content()}})
	return img
}

// unpackedFile returns the host's path of the image's own file in the node's snapshot.
func (i probeImage) unpackedFile(n *lab.Node) (string, error) {
	pattern, err := n.HostPath(containerdDir + "io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/" + i.name)
	if err != nil {
		return "", err
	}
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		return "", errors.Join(fmt.Errorf("%d snapshots have the file of %s", len(files), i.ref), err)
	}
	return files[0], nil
}

func (i probeImage) checkUnpacked(n *lab.Node) error {
	file, err := i.unpackedFile(n)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(file)
	if err == nil && !bytes.Equal(data, i.content()) {
		err = fmt.Errorf("the unpacked file of %s differs: it has %d of %d bytes", i.ref, len(data), len(i.content()))
	}
	return err
}

func powerUp(t *testing.T, n *lab.Node) {
	t.Helper()
	must(t, n.Start(within(t, time.Minute, "starting "+n.Name())))
	must(t, n.WaitReady(within(t, settle, n.Name()+" becoming Ready")))
}

// cutPower calls inspect when the node has power again, and before atoll starts and could repair anything.
func cutPower(t *testing.T, n *lab.Node, inspect func() error) {
	t.Helper()
	ctx := within(t, 2*time.Minute, "a power cut of "+n.Name())
	must(t, n.Kill(ctx))
	must(t, n.PowerOn(ctx))
	err := inspect()
	powerUp(t, n)
	must(t, err)
}

// wantPod starts a pod from what the node has.
func (s *imageSite) wantPod(t *testing.T, n *lab.Node, img probeImage) {
	t.Helper()
	name := img.name + "-local"
	s.start(t, "shop", pod(name, img.ref, onto(n.Hostname()), func(p *corev1.Pod) {
		p.Spec.Containers[0].ImagePullPolicy = corev1.PullNever
	}))
	s.remove(t, "shop", name)
}

func (s *imageSite) wantImageSurvives(t *testing.T, n *lab.Node, img probeImage) {
	t.Helper()
	cutPower(t, n, func() error { return img.checkUnpacked(n) })
	s.wantPod(t, n, img)
}

// writeUnsynced writes files as cp does, and returns a function that checks them.
func writeUnsynced(t *testing.T, n *lab.Node, files map[string]string) (check func() error) {
	for path, content := range files {
		must(t, n.WriteFile(path, []byte(content), 0o600))
	}
	return func() (all error) {
		for path, content := range files {
			data, err := n.ReadFile(path)
			if err == nil && string(data) != content {
				err = fmt.Errorf("%s differs: it has %d of %d bytes", path, len(data), len(content))
			}
			all = errors.Join(all, err)
		}
		return all
	}
}

func (s *imageSite) importImage(t *testing.T, img probeImage, flags ...string) {
	t.Helper()
	argv := append(append([]string{"atoll", "ctr", "images", "import"}, flags...), "-")
	_, err := s.n1.ExecInput(within(t, time.Minute, "the import"), img.Archive(img.ref), argv...)
	must(t, err)
}

// preload puts an archive into the images directory, and waits for the loader's report.
func (s *imageSite) preload(t *testing.T, img probeImage, file string) (check func() error) {
	t.Helper()
	check = writeUnsynced(t, s.n1, map[string]string{imagesDir + file: string(img.Archive(img.ref))})
	eventually(t, time.Minute, "loading "+file, func(context.Context) error {
		log, err := s.n1.Logs()
		if err == nil && !strings.Contains(log, file+" images=") {
			err = errors.New("the log does not report it")
		}
		return err
	})
	return check
}

// useMirror waits until the site's settings have reached containerd, since the kubelet backs off after a failed pull.
func (s *imageSite) useMirror(t *testing.T) {
	s.kubectl(t, fmt.Sprintf(`{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll},
  spec: {registries: {mirrors: {%s: {endpoint: ["http://%s"]}}}}}`, mirrored, s.registryHost), "apply", "-f", "-")
	eventually(t, time.Minute, "the mirror's hosts.toml", func(context.Context) error { return s.checkMirror() })
}

func (s *imageSite) checkMirror() error {
	data, err := s.n1.ReadFile("/var/lib/atoll/agent/etc/containerd/certs.d/" + mirrored + "/hosts.toml")
	if err == nil && !strings.Contains(string(data), s.registryHost) {
		err = fmt.Errorf("hosts.toml lacks the mirror: %q", data)
	}
	return err
}

// TestStoredSurvivesPowerCut cuts the power after each way by which something reaches a node. Each way has its own cut,
// because one way's sync of the file system would hide that another has none.
func TestStoredSurvivesPowerCut(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	inOrder(t, newImageSite(t), []step[*imageSite]{
		{"an unsynced file is lost", unsyncedIsLost},
		{"ctr import", ctrImport("imported")},
		{"ctr import --local", ctrImport("local", "--local")},
		{"ctr import --no-unpack, and a pod", unpackedByPod},
		{"ctr pull", ctrPull},
		{"images directory", preloaded},
		{"images directory, with layers that the node has", preloadedAgain},
		{"manifests directory", manifestSurvives},
		{"site settings, tokens and a snapshot", commandsSurvive},
		{"kubelet pull", kubeletPull},
		{"configuration files", configSurvives},
		{"installer", installationSurvives},
		{"join, and a copy from a neighbour", neighbourCopy},
	})
}

// unsyncedIsLost shows that the other steps can fail. It repeats, since any process of the machine may call sync(2).
func unsyncedIsLost(t *testing.T, s *imageSite) {
	eventually(t, 2*time.Minute, "losing a file", func(ctx context.Context) error {
		check := writeUnsynced(t, s.n1, map[string]string{"/var/unsynced": time.Now().String()})
		must(t, s.n1.Kill(ctx))
		must(t, s.n1.PowerOn(ctx))
		if check() == nil {
			return errors.New("the file has survived the power cut")
		}
		return nil
	})
	powerUp(t, s.n1)
}

func ctrImport(name string, flags ...string) func(*testing.T, *imageSite) {
	return func(t *testing.T, s *imageSite) {
		img := s.image("absent.atoll.test", name)
		s.importImage(t, img, flags...)
		s.wantImageSurvives(t, s.n1, img)
	}
}

func unpackedByPod(t *testing.T, s *imageSite) {
	img := s.image("absent.atoll.test", "packed")
	s.importImage(t, img, "--local", "--no-unpack")
	s.start(t, "shop", pod("packed", img.ref))
	s.wantImageSurvives(t, s.n1, img)
	s.remove(t, "shop", "packed")
}

func ctrPull(t *testing.T, s *imageSite) {
	img := s.image(s.registryHost, "fetched")
	s.registry.Push("fetched:1", img.Image)
	onNode(t, s.n1, "atoll", "ctr", "images", "pull", "--plain-http", img.ref)
	s.wantImageSurvives(t, s.n1, img)
}

func preloaded(t *testing.T, s *imageSite) {
	img := s.image("absent.atoll.test", "preloaded")
	check := s.preload(t, img, "first.tar")
	cutPower(t, s.n1, func() error { return errors.Join(check(), img.checkUnpacked(s.n1)) })
	s.wantPod(t, s.n1, img)
}

// preloadedAgain unpacks nothing, so only the loader itself can sync the archive.
func preloadedAgain(t *testing.T, s *imageSite) {
	img := s.image("renamed.atoll.test", "preloaded")
	cutPower(t, s.n1, s.preload(t, img, "second.tar"))
	s.wantPod(t, s.n1, img)
}

// manifestSurvives matters because the node deletes the objects of a manifest that comes back empty.
func manifestSurvives(t *testing.T, s *imageSite) {
	check := writeUnsynced(t, s.n1, map[string]string{
		"/var/lib/atoll/server/manifests/shop/prices.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: shop}}",
	})
	exists := func(ctx context.Context) error {
		_, err := s.kube.CoreV1().ConfigMaps("shop").Get(ctx, "prices", metav1.GetOptions{})
		return err
	}
	eventually(t, time.Minute, "the manifest's object", exists)
	cutPower(t, s.n1, check)
	eventually(t, time.Minute, "the manifest's object", exists)
}

func commandsSurvive(t *testing.T, s *imageSite) {
	s.useMirror(t)
	onNode(t, s.n1, "atoll", "snapshot", "save", "--name", "durable", "--dir", "/var/snapshots")
	onNode(t, s.n1, "atoll", "token", "create", "--description", "durable")
	token := onNode(t, s.n1, "atoll", "token", "agent")
	cutPower(t, s.n1, s.checkMirror)
	wantContains(t, "the settings", s.kubectl(t, "", "get", "sitesettings", "atoll", "-o=yaml"), s.registryHost)
	wantContains(t, "the tokens", onNode(t, s.n1, "atoll", "token", "list"), "durable")
	if onNode(t, s.n1, "atoll", "token", "agent") != token {
		t.Error("the agent token has changed")
	}
	onNode(t, s.n1, "sh", "-c", "atoll snapshot check /var/snapshots/durable*")
}

func kubeletPull(t *testing.T, s *imageSite) {
	s.useMirror(t)
	img := s.image(mirrored, "pulled")
	s.registry.Push("pulled:1", img.Image)
	s.start(t, "shop", pod("pulled", img.ref))
	s.wantImageSurvives(t, s.n1, img)
	s.remove(t, "shop", "pulled")
}

// configSurvives keeps the files on a file system of their own, as on a node from the installation media: the start of
// a node syncs the data directory's anyway. The lab's /etc loses nothing at a power cut.
func configSurvives(t *testing.T, s *imageSite) {
	must(t, s.n1.Stop(within(t, time.Minute, "stopping")))
	image, err := s.n1.HostPath("/var/etc.img")
	must(t, err)
	must(t, exec.CommandContext(t.Context(), "mkfs.ext4", "-qF", image, "16M").Run())
	mount := func() {
		onNode(t, s.n1, "sh", "-c", "mkdir -p /mnt/etc && mount -t ext4 -o loop /var/etc.img /mnt/etc")
	}
	mount()
	config, err := s.n1.Configured()
	must(t, err)
	must(t, s.n1.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--config", "/mnt/etc/config.yaml") }))
	check := writeUnsynced(t, s.n1, map[string]string{
		"/mnt/etc/config.yaml":              "private-registry: /mnt/etc/registries.yaml\n",
		"/mnt/etc/config.yaml.d/label.yaml": "node-label: [aisle=7]\n",
		"/mnt/etc/registries.yaml":          "mirrors: {other.atoll.test: {endpoint: [http://" + s.registryHost + "]}}\n",
	})
	powerUp(t, s.n1)
	must(t, s.n1.Configure(func(c *lab.Config) { c.Args = config.Args }))
	cutPower(t, s.n1, func() error {
		mount()
		defer onNode(t, s.n1, "umount", "/mnt/etc")
		return check()
	})
}

func installationSurvives(t *testing.T, s *imageSite) {
	script, err := os.ReadFile(filepath.Join(repository(t), "scripts", "install.sh"))
	must(t, err)
	must(t, s.n1.WriteFile("/tmp/install.sh", script, 0o644))
	must(t, s.n1.WriteFile("/var/target/sbin/openrc-run", nil, 0o755))
	_, err = s.n1.Exec(within(t, 3*time.Minute, "the installer"), "env", "INSTALL_ATOLL_ROOT=/var/target",
		"INSTALL_ATOLL_LOCAL_FILE=/usr/local/bin/atoll", "ATOLL_TOKEN=hush", "sh", "/tmp/install.sh", "server")
	must(t, err)
	list := func() string {
		return onNode(t, s.n1, "sh", "-c", `cd /var/target; find . ! -type d -exec stat -c '%N %s' {} + | sort`)
	}
	before := list()
	wantContains(t, "the installation", before, "etc/atoll/atoll.env", "runlevels/default/atoll")
	cutPower(t, s.n1, func() error {
		if after := list(); after != before {
			return fmt.Errorf("installed:\n%s\nafter the power cut:\n%s", before, after)
		}
		return nil
	})
}

// neighbourCopy writes and unpacks the image with the code that also stages the hub's images.
func neighbourCopy(t *testing.T, s *imageSite) {
	img := s.image("absent.atoll.test", "copied")
	s.preload(t, img, "copied.tar")
	powerUp(t, s.n2)
	cutPower(t, s.n2, func() error { return nil })
	s.start(t, "shop", pod("copied", img.ref, onto("n2")))
	s.wantImageSurvives(t, s.n2, img)
}
