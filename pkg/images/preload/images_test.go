package preload_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	containerd "github.com/containerd/containerd/v2/client"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/images/preload"
)

// runLoader has the built containerd run, and a loader with it until the test ends. stop ends containerd, and start brings it back. Archives of the named images
// are in the folder before.
func runLoader(t *testing.T, before ...string) (dir string, loader *preload.Loader, stop, start func()) {
	t.Helper()
	dir, stop, start = runContainerd(t, before...)
	loader = loaderIn(dir)
	runUntilReady(t, loader, func() {})
	return dir, loader, stop, start
}

func runContainerd(t *testing.T, before ...string) (dir string, stop, start func()) {
	t.Helper()
	needtest.Mounts(t)
	binary, err := filepath.Abs("../../../bin/atoll")
	must(t, err)
	if _, err := os.Stat(binary); err != nil {
		t.Skip("needs bin/atoll: run make build")
	}
	dir, err = os.MkdirTemp("", "atoll") // the path of a socket is limited to 107 letters
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	config := filepath.Join(dir, "config.toml")
	must(t, os.WriteFile(config, fmt.Appendf(nil, `version = 3
root = "%[1]s/root"
state = "%[1]s/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime", "io.containerd.nri.v1.nri"]
[grpc]
  address = "%[1]s/c.sock"
[ttrpc]
  address = "%[1]s/t.sock"
[plugins."io.containerd.internal.v1.opt"]
  path = "%[1]s/opt"
`, dir), 0o600))

	must(t, os.Mkdir(filepath.Join(dir, "images"), 0o755))
	for i, name := range before {
		must(t, os.WriteFile(filepath.Join(dir, "images", fmt.Sprintf("%d.tar", i)), savedImage(t, name), 0o600))
	}
	stop = startDaemon(t, binary, config)
	return dir, stop, func() { startDaemon(t, binary, config) }
}

func loaderIn(dir string) *preload.Loader {
	return preload.New(preload.Config{
		Socket: filepath.Join(dir, "c.sock"), Snapshotter: "native", Folder: filepath.Join(dir, "images"), RecordFile: filepath.Join(dir, "loaded.json"),
	}, slog.New(slog.DiscardHandler))
}

// runUntilReady runs a loader until the test ends or stop is called, and returns when it is ready, at which moment it calls look.
func runUntilReady(t *testing.T, loader *preload.Loader, look func()) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- loader.Run(ctx, func() {
			look()
			close(ready)
		})
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	select {
	case <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	return stop
}

// TestArchivesAreTriedAgain has containerd end before an archive arrives, and come back. A damaged archive waits for a better copy.
func TestArchivesAreTriedAgain(t *testing.T) {
	dir, loader, stop, start := runLoader(t)
	folder := filepath.Join(dir, "images")
	stop()

	archive := savedImage(t, "registry.atoll.test/any:1")
	must(t, os.WriteFile(filepath.Join(folder, "any.tar"), archive, 0o600))
	must(t, os.WriteFile(filepath.Join(folder, "half.tar"), archive[:len(archive)/2], 0o600))
	problems := func() string {
		var out []string
		for _, err := range loader.Problems() {
			out = append(out, err.Error())
		}
		return strings.Join(out, "\n")
	}
	until(t, "both not being loaded", problems, func(s string) bool { return strings.Count(s, "\n") == 1 })
	start()
	until(t, "the whole one being loaded", problems, func(s string) bool {
		return !strings.Contains(s, "any.tar") && strings.Contains(s, "half.tar: the archive is damaged")
	})
	record, err := os.ReadFile(filepath.Join(dir, "loaded.json"))
	must(t, err)
	if !strings.Contains(string(record), "registry.atoll.test/any:1") {
		t.Errorf("loaded: %s", record)
	}
}

// TestArchivesAreLoadedBeforeThereArePods: the kubelet starts when the loader is ready.
func TestArchivesAreLoadedBeforeThereArePods(t *testing.T) {
	dir, _, _, _ := runLoader(t, "registry.atoll.test/a:1", "registry.atoll.test/b:1")
	client, err := containerd.New(filepath.Join(dir, "c.sock"), containerd.WithDefaultNamespace("k8s.io"))
	must(t, err)
	defer client.Close()
	for _, name := range []string{"registry.atoll.test/a:1", "registry.atoll.test/b:1"} {
		if _, err := client.ImageService().Get(t.Context(), name); err != nil {
			t.Error(err)
		}
	}
}

// TestPodsWaitOnceForADamagedArchive: it is read again when the node starts again, but nobody waits for that.
func TestPodsWaitOnceForADamagedArchive(t *testing.T) {
	dir, _, _ := runContainerd(t)
	file, archive := filepath.Join(dir, "images", "half.tar"), savedImage(t, "registry.atoll.test/any:1")
	must(t, os.WriteFile(file, archive[:len(archive)/2], 0o600))
	var loader *preload.Loader
	problems := func() string { return fmt.Sprint(loader.Problems()) }
	start := func(want string) (stop func()) {
		t.Helper()
		loader = loaderIn(dir)
		var then string
		stop = runUntilReady(t, loader, func() { then = problems() })
		if !strings.Contains(then, want) {
			t.Errorf("when pods start: %s, want %s", then, want)
		}
		return stop
	}
	start("the archive is damaged")()
	stop := start("half.tar could not be loaded before")
	until(t, "it being tried again", problems, func(s string) bool { return strings.Contains(s, "the archive is damaged") })
	stop()
	must(t, os.WriteFile(file, archive, 0o600)) // a better copy, while the node is off
	start("[]")
}

// TestPodsDoNotWaitForEver has a containerd that accepts connections and says nothing.
func TestPodsDoNotWaitForEver(t *testing.T) {
	dir, err := os.MkdirTemp("", "atoll")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Mkdir(filepath.Join(dir, "images"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "images", "any.tar"), savedImage(t, "registry.atoll.test/any:1"), 0o600))
	silent, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", filepath.Join(dir, "c.sock"))
	must(t, err)
	defer silent.Close()
	loader := loaderIn(dir)
	loader.SetPatience(50 * time.Millisecond)
	stop := runUntilReady(t, loader, func() {
		if problems := loader.Problems(); len(problems) > 0 {
			t.Errorf("pods have waited until it failed: %v", problems)
		}
	})
	stop()
}

// TestArchivesThatAreGoneHoldNoRoom: their images are pinned only as long as an archive has them.
func TestArchivesThatAreGoneHoldNoRoom(t *testing.T) {
	dir, _, _, _ := runLoader(t)
	client, err := containerd.New(filepath.Join(dir, "c.sock"), containerd.WithDefaultNamespace("k8s.io"))
	must(t, err)
	t.Cleanup(func() { _ = client.Close() })
	file := func(name string) string { return filepath.Join(dir, "images", name) }
	pinned := func() string {
		all, err := client.ImageService().List(t.Context())
		must(t, err)
		var out []string
		for _, i := range all {
			out = append(out, strings.TrimPrefix(i.Name, "registry.atoll.test/")+i.Labels["io.cri-containerd.pinned"])
		}
		slices.Sort(out)
		return strings.Join(out, " ")
	}
	want := func(what, want string) {
		t.Helper()
		until(t, what, pinned, func(s string) bool { return s == want })
	}
	must(t, os.WriteFile(file("a.tar"), savedImage(t, "registry.atoll.test/a:1"), 0o600))
	must(t, os.WriteFile(file("b.tar"), savedImage(t, "registry.atoll.test/b:1"), 0o600))
	must(t, os.WriteFile(file("b-again.tar"), savedImage(t, "registry.atoll.test/b:1"), 0o600))
	want("all being loaded", "a:1pinned b:1pinned")
	must(t, os.WriteFile(file("a.tar"), savedImage(t, "registry.atoll.test/a:2"), 0o600))
	must(t, os.Remove(file("b.tar")))
	want("the next version taking the place of the first", "a:1 a:2pinned b:1pinned")
	must(t, os.Remove(file("b-again.tar")))
	want("what no archive has being let go", "a:1 a:2pinned b:1")
}

// savedImage is what docker save writes of an image with one small layer.
func savedImage(t *testing.T, name string) []byte {
	t.Helper()
	layer := tarOf(t, "greeting", []byte("hello"))
	config := fmt.Appendf(nil, `{"architecture":%q,"os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256(layer))
	manifest := fmt.Appendf(nil, `[{"Config":"config.json","RepoTags":[%q],"Layers":["layer.tar"]}]`, name)
	return tarOf(t, "layer.tar", layer, "config.json", config, "manifest.json", manifest)
}

// tarOf makes an archive of names and what is in the files.
func tarOf(t *testing.T, files ...any) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for i := 0; i < len(files); i += 2 {
		data := files[i+1].([]byte)
		must(t, w.WriteHeader(&tar.Header{Name: files[i].(string), Mode: 0o644, Size: int64(len(data))}))
		_, err := w.Write(data)
		must(t, err)
	}
	must(t, w.Close())
	return out.Bytes()
}

// startDaemon runs containerd until the test ends or the function is called.
func startDaemon(t *testing.T, binary, config string) (stop func()) {
	t.Helper()
	cmd := exec.Command(binary, "containerd", "--config", config)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	}
	t.Cleanup(stop)
	until(t, "containerd listening", func() string {
		conn, err := (&net.Dialer{}).DialContext(t.Context(), "unix", filepath.Join(filepath.Dir(config), "c.sock"))
		if err == nil {
			err = conn.Close()
		}
		return fmt.Sprint(err)
	}, func(s string) bool { return s == "<nil>" })
	return stop
}

func until(t *testing.T, what string, look func() string, ok func(string) bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !ok(look()); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%s: not within a minute; there is:\n%s", what, look())
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
