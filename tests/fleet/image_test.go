package fleet_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// containers are those of one test: images, and what runs, in folders of its own.
type containers struct {
	t      *testing.T
	dir    string
	global []string // of buildah and podman alike
}

func newContainers(t *testing.T) containers {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make containers")
	}
	for _, program := range []string{"buildah", "podman", "runc"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is missing: scripts/deps test", program)
		}
	}
	dir := t.TempDir()
	// No layers over one another and no systemd: machines that build this may be containers themselves.
	return containers{t, dir, []string{"--root", filepath.Join(dir, "root"), "--runroot", filepath.Join(dir, "run"), "--storage-driver", "vfs"}}
}

func (c containers) podman(args ...string) []string {
	return append(append([]string{"podman"}, append(c.global, "--cgroup-manager", "cgroupfs", "--runtime", "runc")...), args...)
}

func (c containers) run(argv ...string) string {
	c.t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", strings.Join(argv, " "), err, out)
	}
	return string(out)
}

// The hub as an image: nothing but the program in it, no rights, nothing that it could write but its data.
func TestImage(t *testing.T) {
	tier.Full(t, time.Minute)
	c := newContainers(t)
	context := filepath.Join(c.dir, "context")
	if err := os.Mkdir(context, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(binary(t), filepath.Join(context, "atoll")); err != nil {
		c.run("cp", binary(t), filepath.Join(context, "atoll"))
	}
	build := append([]string{"buildah"}, c.global...)
	c.run(append(build, "build", "--isolation", "chroot", "--file", "../../Dockerfile.hub", "--tag", "atoll-hub", context)...)
	t.Cleanup(func() { c.run(c.podman("rm", "--all", "--force")...) })

	data := filepath.Join(c.dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(data, 65532, 65532); err != nil {
		t.Fatal(err)
	}
	h := hubIn(t, data, porttest.Reserve(t).String())
	// The limits are there because podman would raise them otherwise, which not everybody may.
	h.as = c.podman("run", "--name", "hub", "--network", "host", "--ulimit", "nofile=4096:4096", "--ulimit", "nproc=4096:4096",
		"--read-only", "--read-only-tmpfs=false", "--cap-drop", "all", "--security-opt", "no-new-privileges", "--volume", data+":/data", "localhost/atoll-hub")
	h.start()
	t.Run("it runs as nobody in particular, with no rights", func(t *testing.T) {
		pid := strings.TrimSpace(c.run(c.podman("inspect", "--format", "{{.State.Pid}}", "hub")...))
		status, err := os.ReadFile("/proc/" + pid + "/status")
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"Uid:\t65532\t65532\t65532\t65532", "CapEff:\t0000000000000000", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1"} {
			if !strings.Contains(string(status), want) {
				t.Errorf("no %q in\n%s", want, status)
			}
		}
		if err := os.WriteFile(filepath.Join("/proc", pid, "root", "written"), nil, 0o600); err == nil {
			t.Error("the root can be written")
		}
		entries, err := os.ReadDir(filepath.Join("/proc", pid, "root"))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			switch e.Name() {
			case "atoll", "data", "dev", "etc", "proc", "run", "sys": // all but the first two are podman's
			default:
				t.Errorf("%s is in the image", e.Name())
			}
		}
	})
	t.Run("it is ready, and a push works", func(t *testing.T) {
		out, errs, err := h.try("kubectl", "get", "--raw", "/readyz")
		if err != nil || strings.TrimSpace(out) != "ok" {
			t.Fatalf("readyz: %q, %v, %s", out, err, errs)
		}
		w := newWorktree(h, "ann")
		// So many that SQLite sorts outside of its first page, for which there is no folder but the hub's own.
		simulate(h, "sim", 100)
		w.commit("first", first())
		awaitActive(h, w.push(), 100)
		w.commit("a chart that asks for more memory than there is", map[string]string{
			"greedy/app.yaml": "engine: helm\n", "greedy/Chart.yaml": "apiVersion: v2\nname: greedy\nversion: 1.0.0\n",
			"greedy/templates/a.yaml": `{{$x := "aaaaaaaa"}}{{range until 40}}{{$x = print $x $x}}{{end}}`,
		})
		if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, "needs too much") {
			t.Errorf("a greedy chart: %v\n%s", err, out)
		}
		if _, err := os.Stat(filepath.Join(data, "tmp")); err != nil {
			t.Errorf("archives have no folder to be unpacked in: %v", err)
		}
	})
	t.Run("it stops when asked, and starts again on its data", func(t *testing.T) {
		h.stop(syscall.SIGTERM)
		c.run(c.podman("rm", "hub")...)
		h.start()
		if out := h.kubectl("get", "releases"); !strings.Contains(out, "first") {
			t.Error(out)
		}
		h.stop(syscall.SIGTERM)
	})
	if t.Failed() {
		t.Log(fmt.Sprint("podman: ", strings.TrimSpace(c.run(c.podman("ps", "--all")...))))
	}
}
