package fleet_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The hub is a registry for the tools that people have, and its bad days leave the rest of the hub working.
func TestRegistry(t *testing.T) {
	tier.Full(t, time.Minute, tier.Registries)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make a small disk")
	}
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=448m"); err != nil {
		t.Fatalf("make a small disk: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	h := hubIn(t, filepath.Join(disk, "hub"), porttest.Reserve(t).String())
	h.listen = h.address
	h.start()
	editor, viewer := newRegistryUser(h, "ci", "atoll-fleet-editor"), newRegistryUser(h, "vera", "atoll-fleet-viewer")
	w, till := newWorktree(h, "ann"), newLayout(t, 1<<20)
	editor.run(editor.push(till, "shop/till:1")...)

	t.Run("roles and audit", func(t *testing.T) {
		viewer := viewer.in(t)
		viewer.wantImage("shop/till:1", till)
		viewer.refused("vera may not create images", viewer.push(till, "shop/till:2")...)
		viewer.refused("does not know these credentials", "skopeo", "inspect", "--no-creds", "docker://"+viewer.image("shop/till:1"))
		log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
		for _, want := range []string{`"image.push","user":"ci"`, `"image.pull","user":"vera"`, `"image.refused","user":"vera"`} {
			if err != nil || !bytes.Contains(log, []byte(want)) || bytes.Contains(log, []byte(editor.token)) {
				t.Errorf("the audit log lacks %s, or has a token: %v\n%s", want, err, log)
			}
		}
	})
	t.Run("podman", func(t *testing.T) {
		u, c := editor.in(t), newContainers(t)
		u.run("ln", "-s", newLayout(t, 1<<20).dir, "layout") // podman makes a name of the path, which has capitals
		id := u.run(c.podman("pull", "--quiet", "oci:layout")...)
		u.run(c.podman("push", "--format", "v2s2", id, u.image("podman:1"))...)
		u.run(c.podman("rmi", id)...)
		u.run(c.podman("pull", u.image("podman:1"))...)
	})
	t.Run("crane", func(t *testing.T) {
		u, l := editor.in(t, "crane"), newLayout(t, 1<<20)
		u.run("crane", "push", l.dir, u.image("crane:1"))
		u.run("crane", "copy", u.image("crane:1"), u.image("copy:1"))
		u.run("crane", "validate", "--remote", u.image("copy:1"))
		u.run("crane", "tag", u.image("crane:1"), "2")
		u.run("crane", "delete", u.image("crane:1"))
		if tags, names := u.run("crane", "ls", u.image("crane")), u.run("crane", "catalog", h.address); tags != "2" || !holds(names, "copy", "shop/till") {
			t.Errorf("tags %q, repositories %q", tags, names)
		}
	})
	t.Run("cosign", func(t *testing.T) {
		u := editor.in(t, "cosign")
		image := u.image("shop/till@" + till.manifest.String())
		verify := []string{"cosign", "verify", "--key", "cosign.pub", "--insecure-ignore-tlog", image}
		u.run("cosign", "generate-key-pair")
		u.refused("no signatures", verify...)
		u.run("cosign", "sign", "--yes", "--key", "cosign.key", "--use-signing-config=false", "--tlog-upload=false", image)
		u.run(verify...)
		if tags := u.run("skopeo", "list-tags", "docker://"+u.image("shop/till")); strings.Contains(tags, "sha256-") {
			t.Errorf("the signature is under a tag, not a referrer: %s", tags)
		}
	})
	t.Run("pull-through", func(t *testing.T) { pullThrough(editor.in(t, "docker-registry")) })
	t.Run("a release keeps its image", func(t *testing.T) {
		u := editor.in(t)
		files := first()
		files["shop/pod.yaml"] = fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: till, namespace: default}\nspec: {containers: [{name: till, image: %q}]}\n", u.image("shop/till:1"))
		simulate(h, "sim", 1)
		w.commit("first", files)
		awaitActive(h, w.push(), 1)
		if list := h.atoll("fleet", "registry", "list", "shop/till"); !strings.Contains(list, " yes ") {
			t.Errorf("the tag is not shown as released:\n%s", list)
		}
		h.atoll("fleet", "registry", "delete", u.image("shop/till:1"))
		if _, err := h.ask("fleet", "registry", "delete", "shop/till@"+till.manifest.String()); err == nil || !strings.Contains(err.Error(), "a release names it") {
			t.Errorf("deleting a released image: %v", err)
		}
		u.wantImage("shop/till@"+till.manifest.String(), till)
	})
	t.Run("full disk", func(t *testing.T) {
		u := editor.in(t)
		giveBack, l := leaveFree(t, disk, 260<<20), newLayout(t, 32<<20) // the reserve is 256 MiB
		u.refused("not enough disk space at the hub", u.push(l, "large:1")...)
		if left, err := os.ReadDir(filepath.Join(h.dir, "images", "uploads")); err != nil || len(left) > 0 {
			t.Errorf("the refused upload takes space: %v, %v", left, err)
		}
		giveBack()
		giveBack = leaveFree(t, disk, 250<<20)
		u.refused("not enough disk space at the hub", u.push(newLayout(t, 1), "small:1")...)
		h.atoll("fleet", "user", "create", "on-a-full-disk")
		h.atoll("fleet", "registry", "delete", "podman:1")
		w.commit("on a full disk", map[string]string{"shop/settings.yaml": settings("2")})
		w.push()
		u.wantImage("shop/till@"+till.manifest.String(), till)
		giveBack()
		u.run(u.push(l, "large:1")...)
	})
	t.Run("killed during an upload", func(t *testing.T) {
		leaveFree(t, disk, 272<<20) // the hub must also start with little more than the reserve
		killDuringUpload(editor.in(t))
	})
	t.Run("backup and restore", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "hub.backup")
		h.atoll("hub", "backup", "--data-dir", h.dir, "--to", file)
		h.stop(syscall.SIGTERM)
		again := hubIn(t, filepath.Join(t.TempDir(), "elsewhere"), h.address)
		again.listen = h.address
		again.atoll("hub", "restore", "--from", file, "--data-dir", again.dir)
		again.start()
		viewer.in(t).wantImage("shop/till@"+till.manifest.String(), till)
	})
}

// leaveFree fills a file system up to some bytes.
func leaveFree(t *testing.T, dir string, free int64) (giveBack func()) {
	t.Helper()
	filler, err := os.CreateTemp(dir, "filler")
	noError(t, err)
	giveBack = sync.OnceFunc(func() {
		if err := errors.Join(filler.Close(), os.Remove(filler.Name())); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(giveBack)
	var disk syscall.Statfs_t
	if err = syscall.Statfs(dir, &disk); err == nil {
		err = syscall.Fallocate(int(filler.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-free)
	}
	noError(t, err)
	return giveBack
}

// pullThrough pulls from docker-registry through the hub. A proxy in between asks for a password and counts.
func pullThrough(u *registryUser) {
	t, l := u.t, newLayout(u.t, 4<<20)
	address, stop := startDistribution(t)
	eventually(t, time.Minute, "a push to docker-registry", func() error {
		_, err := u.try("skopeo", "copy", "--dest-tls-verify=false", "oci:"+l.dir, "docker://"+address+"/vendor/scale:3")
		return err
	})
	var layerRequests atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "right" {
			w.Header().Set("WWW-Authenticate", `Basic realm="vendor"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if strings.HasSuffix(r.URL.Path, l.layer.String()) {
			layerRequests.Add(1)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer front.Close()
	host := front.Listener.Addr().String()
	name := strings.Replace(host, ":", "_", 1) + "/vendor/scale:3"
	list := func(password string) {
		u.hub.kubectl("-n", "atoll-fleet", "delete", "secret", "vendor", "--ignore-not-found")
		u.hub.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "vendor", "--type", "fleet.atoll.dev/host", "--from-literal=host="+host,
			"--from-literal=images=true", "--from-literal=plainHTTP=true", "--from-literal=username=hub", "--from-literal=password="+password)
	}
	inspect := []string{"skopeo", "inspect", "docker://" + u.image(name)}
	u.refused("does not serve this registry", inspect...)
	list("wrong")
	eventually(t, time.Minute, "a refusal that names the Secret", func() error { // another replica sees a Secret a moment later
		if _, err := u.try(inspect...); err == nil || !strings.Contains(err.Error(), "the hub's Secret for host "+host) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	list("right")
	eventually(t, time.Minute, "the right password", func() error {
		_, err := u.try(inspect...) // reads the manifest, the config and the list of tags, but no layer
		return err
	})
	var pulls sync.WaitGroup
	for range 4 {
		pulls.Go(func() {
			if err := u.pull(name, l); err != nil {
				t.Error(err)
			}
		})
	}
	pulls.Wait()
	u.refused("read-only", u.push(l, name)...)
	stop()
	u.wantImage(name, l)
	if n := layerRequests.Load(); n != 1 {
		t.Errorf("five pulls fetched the layer %d times", n)
	}
}

func killDuringUpload(u *registryUser) {
	t, content := u.t, bytes.Repeat([]byte("layer"), 400_000)
	d, half := digest.FromBytes(content), len(content)/2
	location := u.wantStatus(http.StatusAccepted, http.MethodPost, "/v2/cut/blobs/uploads/", nil).Get("Location")
	body, sender := io.Pipe()
	var upload sync.WaitGroup
	upload.Go(func() {
		if response, err := u.request(http.MethodPut, location+"?digest="+d.String(), body); err == nil {
			t.Errorf("half an upload was answered with %s", response.Status)
		}
	})
	if _, err := sender.Write(content[:half]); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "bytes on the hub's disk", func() error {
		info, err := os.Stat(filepath.Join(u.hub.dir, "images", "uploads", filepath.Base(location)))
		if err == nil && info.Size() < int64(half/2) {
			return errors.New("too few")
		}
		return err
	})
	u.hub.stop(syscall.SIGKILL)
	sender.CloseWithError(io.ErrClosedPipe)
	upload.Wait()
	u.hub.start()

	u.wantStatus(http.StatusNotFound, http.MethodHead, "/v2/cut/blobs/"+d.String(), nil)
	var last int
	if _, err := fmt.Sscanf(u.wantStatus(http.StatusNoContent, http.MethodGet, location, nil).Get("Range"), "0-%d", &last); err != nil {
		t.Fatal(err)
	}
	u.wantStatus(http.StatusCreated, http.MethodPut, location+"?digest="+d.String(), bytes.NewReader(content[last+1:]))
	u.wantStatus(http.StatusOK, http.MethodHead, "/v2/cut/blobs/"+d.String(), nil)
}

// Replicas refuse images until they share a bucket. With one, a push through either survives the leader.
func TestRegistryOnReplicas(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.S3, tier.Registries)
	if _, err := exec.LookPath("weed"); err != nil {
		t.Skip("needs SeaweedFS; run `scripts/soak registry`")
	}
	bucket := startS3(t)
	a, b := twoHubs(t, fleetDatabase(t))
	u, l := newRegistryUser(a, "ci", "atoll-fleet-editor"), newLayout(t, 40<<20) // three parts in the bucket
	u.refused("start every replica with --image-bucket", u.push(l, "till:1")...)

	a.stop(syscall.SIGTERM)
	b.stop(syscall.SIGTERM)
	for _, h := range []*hubProcess{a, b} {
		h.flags = append(h.flags, bucket...)
		h.start()
		h.awaitOwn()
	}
	eventually(t, 2*time.Minute, "a leader", func() error {
		_, err := a.ask("fleet", "registry", "list")
		return err
	})
	u.run(u.push(l, "till:1")...) // the balancer spreads the requests over both hubs
	for _, h := range []*hubProcess{a, b} {
		if _, err := os.Stat(filepath.Join(h.dir, "images", "blobs")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s has blobs on its own disk: %v", h.listen, err)
		}
	}
	t.Run("pull-through", func(t *testing.T) { pullThrough(u.in(t, "docker-registry")) })
	a.stop(syscall.SIGKILL)
	eventually(t, 2*time.Minute, "a pull from the other hub", func() error { return u.pull("till:1", l) })
}
