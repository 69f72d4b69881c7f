package git_test

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/remedy"
)

// hub is a server with one repository, "fleet", and stock git to talk to it.
type hub struct {
	t      *testing.T
	server *git.Server
	url    string
	dir    string
	posted atomic.Int32
}

func newHub(t *testing.T, cfg git.Config) *hub {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Fatal("git is missing: run scripts/deps test")
	}
	h := &hub{t: t, dir: t.TempDir()}
	cfg.Dir = h.dir
	post := cfg.Hooks.PostReceive
	cfg.Hooks.PostReceive = func(ctx context.Context, p git.Push, out io.Writer) error {
		h.posted.Add(1)
		if post != nil {
			return post(ctx, p, out)
		}
		return nil
	}
	server, err := git.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Create("fleet"); err != nil {
		t.Fatal(err)
	}
	h.server = server
	web := httptest.NewServer(server)
	t.Cleanup(web.Close)
	h.url = web.URL + "/git/fleet"
	return h
}

// in runs git in a folder; it has no configuration but its own.
func in(dir string, args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "LC_ALL=C",
		"GIT_AUTHOR_NAME=Ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=Ann", "GIT_COMMITTER_EMAIL=ann@example.com", "no_proxy=127.0.0.1",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=gc.auto", "GIT_CONFIG_VALUE_0=0") // nothing goes on when a test is over
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h *hub) git(dir string, args ...string) string {
	h.t.Helper()
	out, err := in(dir, args...)
	if err != nil {
		h.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// work makes a clone with n commits in it that are not pushed.
func (h *hub) work(n int) string {
	h.t.Helper()
	dir := h.t.TempDir()
	h.git(dir, "init", "-q", "-b", "main", ".")
	h.git(dir, "remote", "add", "origin", h.url)
	for i := range n {
		h.commit(dir, fmt.Sprintf("apps/a%d.yaml", i), fmt.Sprintf("n: %d\n", i))
	}
	return dir
}

func (h *hub) commit(dir, name, text string) {
	h.t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		h.t.Fatal(err)
	}
	h.git(dir, "add", ".")
	h.git(dir, "commit", "-q", "-m", "change "+name)
}

func (h *hub) head(dir string) string { return strings.TrimSpace(h.git(dir, "rev-parse", "HEAD")) }

// fsck lets git itself look at the repository on the hub's disk.
func (h *hub) fsck() {
	h.t.Helper()
	if out := h.git(filepath.Join(h.dir, "fleet.git"), "fsck", "--full", "--strict"); strings.Contains(out, "error") || strings.Contains(out, "missing") {
		h.t.Errorf("git fsck: %s", out)
	}
	left, err := filepath.Glob(filepath.Join(h.dir, "fleet.git", "quarantine", "*"))
	if err != nil || len(left) > 0 {
		h.t.Errorf("left in quarantine: %v %v", left, err)
	}
}

func TestPushCloneFetch(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(3)
	h.git(work, "push", "-q", "origin", "main")
	if head, err := h.server.Head("fleet", git.DefaultBranch); err != nil || head != h.head(work) {
		t.Fatalf("head is %s, %v", head, err)
	}
	clone := t.TempDir()
	h.git(clone, "clone", "-q", h.url, "a")
	h.git(clone, "clone", "-q", h.url+".git", "b")
	a, b := filepath.Join(clone, "a"), filepath.Join(clone, "b")
	if got := h.git(a, "ls-files"); got != "apps/a0.yaml\napps/a1.yaml\napps/a2.yaml\n" {
		t.Errorf("files: %s", got)
	}
	h.commit(a, "apps/b.yaml", strings.Repeat("long: text\n", 1000))
	h.git(a, "tag", "-a", "v1", "-m", "one")
	h.git(a, "push", "-q", "origin", "main", "v1")
	h.git(b, "pull", "-q")
	if h.head(a) != h.head(b) || !strings.Contains(h.git(b, "tag"), "v1") {
		t.Error("pull did not bring the commit and its tag")
	}
	h.git(b, "fsck", "--full", "--strict")
	h.git(a, "push", "-q", "origin", "main:topic")
	h.git(a, "push", "-q", "origin", ":topic")
	if out, err := in(a, "push", "origin", ":main"); err == nil || !strings.Contains(out, "[remote rejected] main (this branch is what sites run; it cannot be deleted)") {
		t.Errorf("deleting main: %v\n%s", err, out)
	}
	c, err := h.server.Log("fleet", h.head(a))
	if err != nil || c.Author != "Ann" || c.Message != "change apps/b.yaml\n" || len(c.Parents) != 1 {
		t.Errorf("log: %+v, %v", c, err)
	}
	h.fsck()
}

// A client asks twice: what there is, and then for that. A push in between must not make the second question a wrong one.
func TestCloneDuringAPush(t *testing.T) {
	h := newHub(t, git.Config{})
	dir := h.work(3)
	h.git(dir, "push", "origin", "main")
	old := h.head(dir)
	to, err := url.Parse(h.url)
	if err != nil {
		t.Fatal(err)
	}
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: to.Scheme, Host: to.Host})
	var once sync.Once
	between := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			once.Do(func() {
				h.commit(dir, "apps/late.yaml", "n: 9\n")
				h.git(dir, "push", "origin", "main")
			})
		}
		pass.ServeHTTP(w, r)
	}))
	defer between.Close()
	clone := t.TempDir()
	h.git(clone, "clone", "-q", between.URL+to.Path, ".")
	if got := h.head(clone); got != old {
		t.Errorf("the clone is at %s, not at %s", got, old)
	}
	// What no ref leads to is nobody's.
	want := "want " + strings.Repeat("5", 40) + "\n"
	answer, err := http.Post(h.url+"/git-upload-pack", "application/x-git-upload-pack-request", strings.NewReader(fmt.Sprintf("%04x%s00000009done\n", len(want)+4, want)))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); !strings.Contains(string(text), "not our ref") {
		t.Errorf("something unknown is wanted, and the answer is %q", text)
	}
}

func TestFetchSendsOnlyWhatIsNew(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(1)
	for i := range 50 {
		h.commit(work, fmt.Sprintf("f%d", i), rand.Text()+strings.Repeat("x", i))
	}
	h.git(work, "push", "-q", "origin", "main")
	clone := filepath.Join(t.TempDir(), "c")
	h.git(work, "clone", "-q", h.url, clone)
	h.commit(work, "one", "more")
	h.git(work, "push", "-q", "origin", "main")
	before := h.git(clone, "count-objects")
	h.git(clone, "fetch", "-q")
	if after := h.git(clone, "count-objects"); !strings.HasPrefix(before, "0 objects") || !strings.HasPrefix(after, "3 objects") {
		t.Errorf("a commit with one file is three objects, but there were %s and are %s", before, after)
	}
	if out := h.git(clone, "fetch", "-v"); !strings.Contains(out, "up to date") {
		t.Errorf("nothing new, but:\n%s", out)
	}
}

func TestShallow(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(8)
	h.git(work, "push", "-q", "origin", "main")
	clone := filepath.Join(t.TempDir(), "c")
	h.git(work, "clone", "-q", "--depth", "1", h.url, clone)
	count := func() string { return strings.TrimSpace(h.git(clone, "rev-list", "--count", "origin/main")) }
	for _, row := range []struct{ want, depth string }{{"1", ""}, {"3", "3"}, {"2", "2"}, {"8", "2147483647"}} {
		if row.depth != "" {
			h.git(clone, "fetch", "-q", "--depth", row.depth)
		}
		if got := count(); got != row.want {
			t.Errorf("depth %s: %s commits, want %s", row.depth, got, row.want)
		}
		h.git(clone, "fsck", "--full")
	}
	again := filepath.Join(t.TempDir(), "d")
	h.git(work, "clone", "-q", "--depth", "1", h.url, again)
	h.commit(work, "more", "x")
	h.git(work, "push", "-q", "origin", "main")
	h.git(again, "pull", "-q")
	h.commit(again, "from a shallow clone", "x")
	h.git(again, "push", "-q", "origin", "main")
	h.git(again, "fetch", "-q", "--unshallow")
	if got := strings.TrimSpace(h.git(again, "rev-list", "--count", "HEAD")); got != "10" {
		t.Errorf("%s commits after --unshallow", got)
	}
	h.fsck()
}

func TestHooks(t *testing.T) {
	var first atomic.Pointer[git.Push]
	h := newHub(t, git.Config{Hooks: git.Hooks{
		PreReceive: func(_ context.Context, p git.Push, tree func(string) (fs.FS, error), out io.Writer) error {
			first.CompareAndSwap(nil, &p)
			files, err := tree(p.Updates[0].New)
			if err != nil {
				return err
			}
			data, err := fs.ReadFile(files, "apps/a0.yaml")
			if err != nil {
				return err
			}
			fmt.Fprintf(out, "plan: %d bytes\n", len(data))
			if p.Has("plan") {
				return git.Planned
			}
			if string(data) == "bad\n" {
				return remedy.Wrap(errors.New("1 error\napps/a0.yaml:1: bad"), "write it well")
			}
			return nil
		},
		PostReceive: func(_ context.Context, _ git.Push, out io.Writer) error {
			fmt.Fprintln(out, "release r-000001")
			return nil
		},
	}})
	work := h.work(1)
	out, err := in(work, "push", "-o", "plan", "-o", "note=why not", "origin", "main")
	if err == nil || !strings.Contains(out, "remote: plan: 5 bytes") || !strings.Contains(out, "! [remote rejected] main -> main (planned only, nothing was changed)") {
		t.Errorf("plan: %v\n%s", err, out)
	}
	if _, err := h.server.Head("fleet", git.DefaultBranch); !errors.Is(err, git.ErrNoRef) {
		t.Errorf("a plan moved the branch: %v", err)
	}
	if p := first.Load(); !p.Has("plan") || p.Option("note") != "why not" || p.Updates[0].Old != "" || p.Updates[0].Ref != git.DefaultBranch {
		t.Errorf("push: %+v", p)
	}
	out = h.git(work, "push", "origin", "main")
	if !strings.Contains(out, "remote: release r-000001") {
		t.Errorf("no text of the second hook:\n%s", out)
	}
	good := h.head(work)
	h.commit(work, "apps/a0.yaml", "bad\n")
	before := count(t, h.dir)
	out, err = in(work, "push", "--atomic", "origin", "main", "main:other")
	for _, want := range []string{"remote: try: write it well", "[remote rejected] main -> main (1 error)", "[remote rejected] main -> other (1 error)"} {
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("no %q: %v\n%s", want, err, out)
		}
	}
	if head, _ := h.server.Head("fleet", git.DefaultBranch); head != good || count(t, h.dir) != before || h.posted.Load() != 1 {
		t.Error("something of a refused push was stored")
	}
	h.fsck()
}

// count counts files, to see that nothing is left.
func count(t *testing.T, dir string) int {
	t.Helper()
	n := 0
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			n++
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestRewritingHistoryIsRefused(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(2)
	h.git(work, "push", "-q", "origin", "main")
	h.git(work, "reset", "-q", "--hard", "HEAD^")
	h.commit(work, "other", "x")
	out, err := in(work, "push", "--force", "origin", "main")
	if err == nil || !strings.Contains(out, "would rewrite history that releases name") || !strings.Contains(out, "remote: try: git pull --rebase") {
		t.Errorf("%v\n%s", err, out)
	}
	if out, err := in(work, "push", "origin", "main"); err == nil || !strings.Contains(out, "fetch first") && !strings.Contains(out, "non-fast-forward") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPushesAtTheSameTime(t *testing.T) {
	h := newHub(t, git.Config{})
	base := h.work(1)
	h.git(base, "push", "-q", "origin", "main")
	var group sync.WaitGroup
	var won atomic.Int32
	var texts sync.Map
	var clones []string
	for i := range 6 {
		dir := filepath.Join(t.TempDir(), "c")
		h.git(base, "clone", "-q", h.url, dir)
		h.commit(dir, fmt.Sprintf("w%d", i), "x")
		clones = append(clones, dir)
	}
	for i, dir := range clones {
		group.Go(func() {
			out, err := in(dir, "push", "origin", "main")
			if err == nil {
				won.Add(1)
			}
			texts.Store(i, out)
		})
	}
	group.Wait()
	if won.Load() != 1 {
		t.Errorf("%d of 6 pushes to one branch won", won.Load())
	}
	texts.Range(func(_, out any) bool {
		if text := out.(string); !strings.Contains(text, "main -> main") {
			t.Errorf("a push said\n%s", text)
		}
		return true
	})
	if h.posted.Load() != 2 {
		t.Errorf("%d pushes accepted", h.posted.Load())
	}
	h.fsck()
}

func TestAuthorize(t *testing.T) {
	h := newHub(t, git.Config{Authorize: func(r *http.Request, repo string, write bool) (string, error) {
		user, password, ok := r.BasicAuth()
		switch {
		case !ok || password != "right":
			return "", git.ErrUnauthenticated
		case write && user != "ann":
			return "", git.ErrForbidden
		}
		return user, nil
	}})
	work := h.work(1)
	with := func(login string) string { return strings.Replace(h.url, "http://", "http://"+login+"@", 1) }
	h.git(work, "push", "-q", with("ann:right"), "main")
	h.git(work, "ls-remote", with("bob:right"))
	for _, row := range []struct{ login, want string }{{"ann:wrong", "Authentication failed"}, {"bob:right", "403"}} {
		if out, err := in(work, "push", with(row.login), "main:x"); err == nil || !strings.Contains(out, row.want) {
			t.Errorf("%s: %v\n%s", row.login, err, out)
		}
	}
	if out, err := in(work, "ls-remote", strings.Replace(with("bob:right"), "fleet", "other", 1)); err == nil || !strings.Contains(out, "not found") {
		t.Errorf("a repository that is not there: %v\n%s", err, out)
	}
}

func TestPacksAreJoined(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(1)
	h.git(work, "push", "-q", "origin", "main")
	first := h.head(work)
	early, err := h.server.Tree("fleet", first)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 45 {
		h.commit(work, fmt.Sprintf("f%d", i), rand.Text())
		h.git(work, "push", "-q", "origin", "main")
	}
	packs := func() int {
		names, err := filepath.Glob(filepath.Join(h.dir, "fleet.git", "objects", "pack", "*.idx"))
		if err != nil {
			t.Fatal(err)
		}
		return len(names)
	}
	before := packs()
	h.fsck()
	old := time.Now().Add(-2 * time.Hour)
	marks, err := filepath.Glob(filepath.Join(h.dir, "fleet.git", "superseded", "*"))
	if err != nil || len(marks) < 30 {
		t.Fatalf("%d packs joined, %v", len(marks), err)
	}
	if _, err := fs.ReadFile(early, "apps/a0.yaml"); err != nil {
		t.Errorf("a tree that was opened before: %v", err)
	}
	for _, m := range marks {
		if err := os.Chtimes(m, old, old); err != nil {
			t.Fatal(err)
		}
	}
	h.commit(work, "last", "x")
	h.git(work, "push", "-q", "origin", "main")
	if now := packs(); now > 10 || before < 40 {
		t.Errorf("%d packs, %d after the hour", before, now)
	}
	h.fsck()
	clone := filepath.Join(t.TempDir(), "c")
	h.git(work, "clone", "-q", h.url, clone)
	if h.head(clone) != h.head(work) {
		t.Error("the clone differs")
	}
}

func TestOverTLS(t *testing.T) {
	h := newHub(t, git.Config{Hooks: git.Hooks{PreReceive: func(_ context.Context, _ git.Push, _ func(string) (fs.FS, error), out io.Writer) error {
		fmt.Fprintln(out, "seen")
		return nil
	}}})
	web := httptest.NewUnstartedServer(h.server)
	web.EnableHTTP2 = true
	web.StartTLS()
	defer web.Close()
	work := h.work(3)
	// More than git's http.postBuffer, so that it asks first and then sends in chunks.
	noise := make([]byte, 3<<20)
	_, _ = rand.Read(noise)
	h.commit(work, "big", hex.EncodeToString(noise))
	url := web.URL + "/git/fleet"
	if out := h.git(work, "-c", "http.sslVerify=false", "push", url, "main"); !strings.Contains(out, "remote: seen") {
		t.Errorf("no text of the hook:\n%s", out)
	}
	h.git(work, "-c", "http.sslVerify=false", "clone", "-q", url, "clone")
	if h.head(filepath.Join(work, "clone")) != h.head(work) {
		t.Error("the clone differs")
	}
}

func TestQuick(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(1)
	for i := range 400 {
		if err := os.WriteFile(filepath.Join(work, fmt.Sprintf("f%d.yaml", i)), []byte(rand.Text()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	h.commit(work, "last", "x")
	began := time.Now()
	h.git(work, "push", "-q", "origin", "main")
	first := time.Since(began)
	h.commit(work, "one", "more")
	began = time.Now()
	h.git(work, "push", "-q", "origin", "main")
	t.Logf("400 files %s, one more %s", first, time.Since(began))
	if first > 5*time.Second {
		t.Errorf("pushing 400 files took %s", first)
	}
}
