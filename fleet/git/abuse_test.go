package git_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/git"
)

func TestLimits(t *testing.T) {
	noise := func(n int) string {
		b := make([]byte, n/2)
		_, _ = rand.Read(b)
		return hex.EncodeToString(b)
	}
	many := func(h *hub, dir string) {
		for i := range 60 {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("f%d", i)), []byte(noise(20)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		h.commit(dir, "last", "x")
	}
	for name, row := range map[string]struct {
		limits git.Limits
		make   func(h *hub, dir string)
		want   string
	}{
		"pack":    {git.Limits{PackBytes: 1 << 20}, func(h *hub, dir string) { h.commit(dir, "big", noise(3<<20)) }, "the pack has more than 1 MiB"},
		"object":  {git.Limits{ObjectBytes: 1 << 20}, func(h *hub, dir string) { h.commit(dir, "big", strings.Repeat("a", 2<<20)) }, "a file has 2097152 bytes, more than 1048576"},
		"delta":   {git.Limits{ObjectBytes: 1 << 20}, func(h *hub, dir string) { b := noise(700 << 10); h.commit(dir, "big", b); h.commit(dir, "big", b+b) }, "a file has 1433600 bytes, more than 1048576"},
		"objects": {git.Limits{Objects: 50}, many, "objects, more than 50"},
		"total":   {git.Limits{TotalBytes: 1 << 20}, func(h *hub, dir string) { h.commit(dir, "a", noise(600<<10)); h.commit(dir, "b", noise(600<<10)) }, "the pack holds more than 1 MiB"},
		"depth":   {git.Limits{Depth: 10}, func(h *hub, dir string) { h.commit(dir, strings.Repeat("d/", 12)+"f", "x") }, "folders are nested deeper than 10"},
		"refs": {git.Limits{Refs: 3}, func(h *hub, dir string) {
			h.git(dir, "branch", "a")
			h.git(dir, "branch", "b")
			h.git(dir, "branch", "c")
		}, "more than 3 refs"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHub(t, git.Config{Limits: row.limits})
			work := h.work(1)
			row.make(h, work)
			before := count(t, h.dir)
			out, err := in(work, "push", "--all", "origin")
			if err == nil || !strings.Contains(out, row.want) {
				t.Errorf("%v\n%s", err, out)
			}
			if count(t, h.dir) != before {
				t.Error("something was stored")
			}
		})
	}
}

func TestNamesThatLeadElsewhere(t *testing.T) {
	h := newHub(t, git.Config{})
	for name, entry := range map[string]string{
		"dots": "100644 ..", "git": "100644 .git", "git in capitals": "100644 .GIT", "slash": "100644 a/b", "newline": "100644 a\nb", "escape": "100644 \x1b[2J",
	} {
		work := h.work(1)
		blob := strings.TrimSpace(h.git(work, "hash-object", "-w", "apps/a0.yaml"))
		raw, err := hex.DecodeString(blob)
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "tree")
		if err := os.WriteFile(file, append([]byte(entry+"\x00"), raw...), 0o644); err != nil {
			t.Fatal(err)
		}
		tree := strings.TrimSpace(h.git(work, "hash-object", "-w", "-t", "tree", "--literally", file))
		commit := strings.TrimSpace(h.git(work, "commit-tree", "-m", "evil", tree))
		out, err := in(work, "-c", "protocol.version=0", "push", "origin", commit+":refs/heads/evil")
		if err == nil || !strings.Contains(out, "rejected") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
	if refs := h.git(t.TempDir(), "ls-remote", h.url); refs != "" {
		t.Errorf("refs: %s", refs)
	}
}

func TestLinksAndSubmodulesAreSeen(t *testing.T) {
	var mode fs.FileMode
	h := newHub(t, git.Config{Hooks: git.Hooks{PreReceive: func(_ context.Context, p git.Push, tree func(string) (fs.FS, error), _ io.Writer) error {
		files, err := tree(p.Updates[0].New)
		if err != nil {
			return err
		}
		return fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
			if name == "link" {
				mode = e.Type()
				if _, err := fs.ReadFile(files, name); err == nil {
					t.Error("a link was followed")
				}
			}
			return err
		})
	}}})
	work := h.work(1)
	if err := os.Symlink("/etc/passwd", filepath.Join(work, "link")); err != nil {
		t.Fatal(err)
	}
	h.commit(work, "x", "y")
	h.git(work, "push", "-q", "origin", "main")
	if mode != fs.ModeSymlink {
		t.Errorf("the link appears as %s", mode)
	}
}

// raw sends bytes as a push would.
func raw(t *testing.T, h *hub, body []byte, cutAfter int) string {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(strings.TrimSuffix(h.url, "/git/fleet"), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /git/fleet/git-receive-pack HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-git-receive-pack-request\r\nContent-Length: %d\r\nConnection: close\r\n\r\n", len(body))
	if cutAfter < len(body) {
		_, _ = conn.Write(body[:cutAfter])
		_ = conn.(*net.TCPConn).CloseWrite()
	} else {
		_, _ = conn.Write(body)
	}
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
	answer, _ := io.ReadAll(conn)
	return string(answer)
}

// push is the body of a real push of one commit.
func pushBody(t *testing.T, h *hub) []byte {
	t.Helper()
	work := h.work(3)
	head := h.head(work)
	pack := exec.Command("git", "pack-objects", "--stdout", "--revs", "-q")
	pack.Dir = work
	pack.Stdin = strings.NewReader(head + "\n")
	data, err := pack.Output()
	if err != nil {
		t.Fatal(err)
	}
	line := strings.Repeat("0", 40) + " " + head + " refs/heads/main\x00report-status"
	return append(fmt.Appendf(nil, "%04x%s0000", len(line)+4, line), data...)
}

func TestPushCutInTheMiddle(t *testing.T) {
	h := newHub(t, git.Config{})
	body := pushBody(t, h)
	before := count(t, h.dir)
	for cut := 0; cut < len(body); cut += max(1, len(body)/40) {
		if answer := raw(t, h, body, cut); strings.Contains(answer, "unpack ok") {
			t.Errorf("cut after %d of %d bytes: %q", cut, len(body), answer)
		}
	}
	for _, at := range []int{len(body) - 30, len(body) - 3, 200} {
		bent := bytes.Clone(body)
		bent[at] ^= 0x40
		if answer := raw(t, h, bent, len(bent)); strings.Contains(answer, "unpack ok") {
			t.Errorf("byte %d changed: %q", at, answer)
		}
	}
	if _, err := h.server.Head("fleet", git.DefaultBranch); err == nil || count(t, h.dir) != before {
		t.Error("something of the cut pushes was stored")
	}
	if answer := raw(t, h, body, len(body)); !strings.Contains(answer, "ok refs/heads/main") {
		t.Errorf("whole: %q", answer)
	}
	h.fsck()
}

func TestHubKilledDuringAPush(t *testing.T) {
	h := newHub(t, git.Config{})
	left := filepath.Join(h.dir, "fleet.git", "quarantine", "push-1", "objects", "pack")
	if err := errors.Join(os.MkdirAll(left, 0o700), os.WriteFile(filepath.Join(left, "pack-x.pack"), []byte("PACK"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := git.New(git.Config{Dir: h.dir}); err != nil {
		t.Fatal(err)
	}
	h.fsck()
}

// mktree makes a folder of entries that all are the same object.
func mktree(h *hub, dir, kind, object string, n int) string {
	h.t.Helper()
	mode := map[string]string{"blob": "100644", "tree": "040000"}[kind]
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "%s %s %s\tn%d\n", mode, kind, object, i)
	}
	cmd := exec.Command("git", "mktree")
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(lines.String())
	out, err := cmd.Output()
	if err != nil {
		h.t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func TestFewObjectsThatStandForVeryMany(t *testing.T) {
	h := newHub(t, git.Config{Hooks: git.Hooks{PreReceive: func(_ context.Context, p git.Push, tree func(string) (fs.FS, error), _ io.Writer) error {
		_, err := tree(p.Updates[0].New)
		return err
	}}})
	work := h.work(1)
	object, kind := strings.TrimSpace(h.git(work, "hash-object", "-w", "apps/a0.yaml")), "blob"
	for range 10 {
		object, kind = mktree(h, work, kind, object, 10), "tree"
	}
	commit := strings.TrimSpace(h.git(work, "commit-tree", "-m", "ten billion files", object))
	// A hub that counted only after listing all files would never answer.
	out, err := in(work, "push", "origin", commit+":refs/heads/main")
	if err == nil || !strings.Contains(out, "more than 100000 files") {
		t.Errorf("%v\n%s", err, out)
	}
	h.fsck()
}
