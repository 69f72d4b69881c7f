package git_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/slowtest"
)

// TestMain is a hub of its own when it is told to be one, so that tests can kill it.
func TestMain(m *testing.M) {
	if dir := os.Getenv("ATOLL_TEST_HUB"); dir != "" {
		signal.Ignore(syscall.SIGXFSZ) // a file that is too long is an error then, as on a full disk
		server, err := git.New(git.Config{Dir: dir})
		if err == nil {
			err = server.Create("fleet")
		}
		if err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println(httptest.NewServer(server).URL)
		select {}
	}
	os.Exit(m.Run())
}

// process starts a hub as a process of its own. limit bounds the length of its files in KiB; 0 is no bound.
func process(t *testing.T, dir string, limit int) (url string, cmd *exec.Cmd) {
	t.Helper()
	cmd = exec.Command(os.Args[0])
	if limit > 0 {
		cmd = exec.Command("sh", "-c", fmt.Sprintf("ulimit -f %d; exec %s", limit*2, os.Args[0])) // dash counts blocks of 512 bytes
	}
	cmd.Env = append(os.Environ(), "ATOLL_TEST_HUB="+dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("the hub did not start: %v", err)
	}
	return strings.TrimSpace(line) + "/git/fleet", cmd
}

func TestHubKilledAtAnyInstantOfAPush(t *testing.T) {
	slowtest.Skip(t)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	chance := rand.New(rand.NewPCG(seed, 1))
	h := &hub{t: t, dir: t.TempDir()}
	work := h.work(1)
	accepted, pushed := "", 0
	for round := range 25 {
		url, cmd := process(t, h.dir, 0)
		for i := range 30 {
			h.commit(work, fmt.Sprintf("r%d/f%d", round, i%7), fmt.Sprint(chance.Uint64()))
			if i > 2 {
				break
			}
		}
		head := h.head(work)
		done := make(chan bool, 1)
		go func() {
			_, err := in(work, "push", "-q", url, "main")
			done <- err == nil
		}()
		time.Sleep(time.Duration(chance.IntN(120)) * time.Millisecond) // the instant is the point of the test
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		ok := <-done

		again, err := git.New(git.Config{Dir: h.dir})
		if err != nil {
			t.Fatal(err)
		}
		got, err := again.Head("fleet", git.DefaultBranch)
		if err != nil {
			got = ""
		}
		if got != head && (ok || got != accepted) {
			t.Fatalf("round %d: the branch is at %q; pushed was %s (git saw success: %v), before %q", round, got, head, ok, accepted)
		}
		if got == head {
			pushed++
			if _, err := again.Tree("fleet", head); err != nil {
				t.Fatalf("round %d: the commit is not whole: %v", round, err)
			}
		}
		accepted = got
		if _, err := os.Stat(filepath.Join(h.dir, "fleet.git", "HEAD")); err == nil {
			h.fsck()
		}
	}
	t.Logf("%d of 25 pushes were through when the hub died", pushed)
	web := httptest.NewServer(newServer(t, h.dir))
	defer web.Close()
	h.git(work, "push", "-q", web.URL+"/git/fleet", "main")
	h.fsck()
}

func newServer(t *testing.T, dir string) http.Handler {
	t.Helper()
	server, err := git.New(git.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	return server
}

func TestFullDisk(t *testing.T) {
	h := &hub{t: t, dir: t.TempDir()}
	url, _ := process(t, h.dir, 64)
	work := h.work(1)
	h.git(work, "push", "-q", url, "main")
	before := count(t, h.dir)
	noise := make([]byte, 0, 200<<10)
	for range 25 << 10 {
		noise = fmt.Appendf(noise, "%016x", rand.Uint64())
	}
	h.commit(work, "big", string(noise))
	out, err := in(work, "push", url, "main")
	if err == nil || !strings.Contains(out, "the hub cannot store the pack: file too large") || !strings.Contains(out, "remote: try: see that the disk of the hub has room") {
		t.Errorf("%v\n%s", err, out)
	}
	if count(t, h.dir) != before {
		t.Error("something was stored")
	}
	h.git(work, "reset", "-q", "--hard", "HEAD^")
	h.commit(work, "small", "x")
	h.git(work, "push", "-q", url, "main")
	h.fsck()
}
