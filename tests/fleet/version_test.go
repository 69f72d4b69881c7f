package fleet_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/pkg/upgrade/frame"
	"github.com/atollhq/atoll/tests/lab"
)

// built is a program of this repository.
func built(t *testing.T, folder string) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "program")
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", file, folder)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", folder, err, out)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// download is a program as it is published: it unpacks itself.
func download(t *testing.T, program []byte) []byte {
	t.Helper()
	packer, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	err = frame.Write(&out, bytes.NewReader(built(t, "../../scripts/selfextract")), bytes.NewReader(packer.EncodeAll(program, nil)), int64(len(program)), sha256.Sum256(program))
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A push brings another version of atoll itself to the boxes of a site, one at a time, and their pods run on. One that does not work is tried on one box: the site
// stays with the version before and says why, and the rollout halts.
func TestClusterVersion(t *testing.T) {
	nodes := 1
	if os.Getenv("ATOLL_SOAK") != "" {
		nodes = 3
	}
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: nodes, Servers: nodes, RestartAfter: time.Second})
	h := hubInLab(t, l)
	folder := t.TempDir()
	h.flags = []string{"--binaries", folder}
	now, err := os.ReadFile(binary(t))
	if err != nil {
		t.Fatal(err)
	}
	said, err := exec.Command(binary(t), "version").Output()
	if err != nil {
		t.Fatal(err)
	}
	version := strings.Fields(string(said))[1]
	broken := built(t, "../site/badversion")
	sum := func(program []byte) string {
		s := sha256.Sum256(program)
		return hex.EncodeToString(s[:])
	}
	offer := func(name string, program []byte) {
		t.Helper()
		file := filepath.Join(folder, name, "atoll-linux-"+runtime.GOARCH)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, program, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	next := slices.Concat(now, []byte("next")) // bytes behind the end of a program do not change what it does
	packed := download(t, next)
	offer("now", now)
	offer("broken", broken)
	clusterVersion := func(version string, program []byte) map[string]string {
		return map[string]string{"atoll/cluster-version.yaml": fmt.Sprintf(`apiVersion: atoll.dev/v1
kind: ClusterVersion
metadata: {name: atoll}
spec: {version: %s, programs: {%s: {sha256: %s}}}
`, version, runtime.GOARCH, sum(program))}
	}

	h.start()
	w := newWorktree(h, "ann")
	files := clusterVersion(version, now)
	files["fleet.yaml"], files["till/app.yaml"], files["till/program.yaml"] = "fleet: 1\n", "", program("till", "hello", "1", "]")
	files["atoll/app.yaml"] = "strategy: {halt: {failures: 1}, progressDeadline: 20m}\n"
	w.commit("what runs", files)
	release := w.push()
	const name = "shop"
	token := h.atoll("fleet", "token", "create", "--site", name, "--servers", "0")
	site := l.Site(1)
	args := []string{"--hub", h.url(), "--hub-token", token}
	if nodes > 1 {
		args = append(args, "--token", h.atoll("token", "generate", "--site", name, "--servers", strconv.Itoa(nodes)))
	}
	for _, n := range site.Nodes() {
		err := n.Configure(func(c *lab.Config) {
			if nodes > 1 {
				c.Args = nil // with the lab's own token
			}
			c.Args = append(c.Args, args...)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, site.Nodes()...)
	n := site.Node(1)
	awaitVersion := func(want string) {
		t.Helper()
		eventually(t, time.Duration(2+2*nodes)*time.Minute, "the site says "+want, func() error {
			why, err := h.ask("fleet", "why", name, "--app", "atoll")
			if err != nil || !strings.Contains(why, want) {
				out, _ := onNode(t, n, "atoll", "kubectl", "get", "clusterversion", "atoll", "-o", "jsonpath={.status}")
				return fmt.Errorf("%w: %s; on the site: %s", err, why, out)
			}
			return nil
		})
	}
	wantPrograms := func(want []byte) {
		t.Helper()
		for _, n := range site.Nodes() {
			if out, err := onNode(t, n, "sh", "-c", "sha256sum $(command -v atoll)"); err != nil || !strings.HasPrefix(out, sum(want)) {
				t.Errorf("%s has the program %s, want %s (%v)", n.Name(), out, sum(want), err)
			}
		}
	}
	pods := func() string {
		out, err := onNode(t, n, "atoll", "kubectl", "get", "pods", "-o", "jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[0].state.running.startedAt}{end}")
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	available(t, n, "default", "till")
	awaitVersion("it runs " + release)
	before := pods()

	w.commit("the next version", clusterVersion(version, packed))
	if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, "has no program for "+runtime.GOARCH) {
		t.Errorf("a version that the hub does not have is taken: %v\n%s", err, out)
	}
	offer("next", packed)
	pushed := time.Now()
	release = w.push()
	awaitVersion("it runs " + release)
	h.awaitRollout(release+"-atoll", "Done")
	t.Logf("from push to %d boxes that run the next version: %s", nodes, time.Since(pushed).Round(time.Second))
	wantPrograms(next)
	if after := pods(); after != before {
		t.Errorf("pods were started again: %s, before %s", after, before)
	}

	w.commit("a version that does not work", clusterVersion("v99.0.0", broken))
	pushed = time.Now()
	release = w.push()
	awaitVersion("and the node is back on the one before: it ended 3 times before it was healthy")
	h.awaitRollout(release+"-atoll", "Halted")
	t.Logf("from push to what was good: %s\n%s", time.Since(pushed).Round(time.Second), h.atoll("fleet", "why", name, "--app", "atoll"))
	wantPrograms(next)
	if after := pods(); after != before {
		t.Errorf("pods were started again: %s, before %s", after, before)
	}
}
