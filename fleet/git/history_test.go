package git_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/git/gittest"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestForcePush(t *testing.T) {
	h := newHub(t, git.Config{Released: func(context.Context, string) (string, error) { return "refs/heads/prod", nil }})
	work := h.work(2)
	h.git(work, "push", "-q", "origin", "main", "main:prod", "main:topic")
	h.git(work, "commit", "-q", "--amend", "-m", "reworded")
	h.git(work, "push", "-q", "--force-with-lease", "origin", "main:topic")
	if head, err := h.server.Head("fleet", "refs/heads/topic"); err != nil || head != h.head(work) {
		t.Errorf("topic is at %s, %v", head, err)
	}
	for _, branch := range []string{"main", "prod"} {
		if out, err := in(work, "push", "--force", "origin", "main:"+branch); err == nil || !strings.Contains(out, "would rewrite history") {
			t.Errorf("%s: %v\n%s", branch, err, out)
		}
	}
	h.fsck()
}

func TestNestedBranchNamesAreRefused(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(1)
	h.git(work, "push", "-q", h.url, "main", "main:fix", "main:team/ann/till")
	for _, branches := range []string{"main:fix/till", "main:team", "main:new main:new/till"} {
		if out, err := in(work, append([]string{"push", h.url}, strings.Fields(branches)...)...); err == nil || !strings.Contains(out, "cannot exist beside") {
			t.Errorf("%s: %v\n%s", branches, err, out)
		}
	}
	h.git(work, "push", "-q", h.url, ":fix", "main:fix/till", "main:fix/tills", "main:team/an")
	h.git(t.TempDir(), "clone", "-q", h.url, ".")
}

// CI systems check out a commit by its hash, also after the branch has moved on.
func TestFetchByHash(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(2)
	wanted := h.head(work)
	h.commit(work, "later", "x")
	h.git(work, "push", "-q", "origin", "main")
	h.commit(work, "withdrawn", "x")
	h.git(work, "push", "-q", "origin", "main:topic")
	h.git(work, "push", "-q", "origin", ":topic")
	job := h.work(0)
	h.git(job, "fetch", "-q", "--depth=1", "origin", wanted)
	h.git(job, "checkout", "-q", wanted)
	if out, err := in(job, "fetch", "origin", h.head(work)); err == nil || !strings.Contains(out, "not our ref") {
		t.Errorf("a commit of a deleted branch: %v\n%s", err, out)
	}
}

func TestRemedyNamesTheLargeFile(t *testing.T) {
	m := newMirror(t, func(next http.Handler) http.Handler { return next })
	m.commit(m.upstream, "video.mp4", noise(200_000))
	_, _, err := m.server.Pull(t.Context(), "fleet", m.remote, io.Discard)
	_, command, _ := strings.Cut(remedy.Of(err), "with: ")
	find := exec.Command("sh", "-c", command)
	find.Dir = m.upstream
	if out, err := find.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), " video.mp4\n") {
		t.Errorf("%q: %v\n%s", command, err, out)
	}
}

// datedHistory makes commits on days 1 to 9 of January 2020, with a merge on day 7 of a branch that left on day 2.
func (h *hub) datedHistory() string {
	dir := h.work(0)
	var script strings.Builder
	for i, parents := range [][]int{nil, {1}, {2}, {2}, {3}, {5}, {6, 4}, {7}, {8}} {
		day := i + 1
		fmt.Fprintf(&script, "commit refs/heads/main\nmark :%d\ncommitter Ann <ann@example.com> %d +0000\ndata 0\n", day, 1577880000+i*86400)
		for j, parent := range parents {
			fmt.Fprintf(&script, "%s :%d\n", []string{"from", "merge"}[j], parent)
		}
		fmt.Fprintf(&script, "M 644 inline day%d\ndata 2\n%d\n\n", day, day)
	}
	script.WriteString("reset refs/heads/side\nfrom :4\nreset refs/tags/light\nfrom :8\n")
	cmd := exec.Command("git", "fast-import", "--quiet")
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(script.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("git fast-import: %v\n%s", err, out)
	}
	h.git(dir, "tag", "-a", "-m", "a commit", "v1", "main~5")
	h.git(dir, "tag", "-a", "-m", "a tag", "v1-signed", "v1")
	h.git(dir, "tag", "-a", "-m", "a file", "file", "main:day1")
	h.git(dir, "tag", "directory", "main^{tree}")
	return dir
}

// Each sequence runs against the hub and against git's own server, and must leave the same clone.
func TestFetchesMatchGit(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.datedHistory()
	h.git(work, "push", "-q", "--mirror", "origin")
	stock := httptest.NewServer(gittest.Backend(t, work))
	defer stock.Close()
	if got, want := h.git(work, "ls-remote", h.url), h.git(work, "ls-remote", "--heads", "--tags", "."); !strings.HasSuffix(got, "\tHEAD\n"+want) {
		t.Errorf("advertised:\n%s\nwant:\n%s", got, want)
	}
	for name, steps := range map[string][]string{
		"everything":   {""},
		"deepen":       {"--depth=1", "--deepen=1", "--deepen=2", "--deepen=1", "--deepen=50"},
		"unshallow":    {"--depth=2", "--depth=4", "--depth=1", "--unshallow"},
		"since":        {"--shallow-since=2020-01-08T00:00Z", "--shallow-since=2020-01-03T00:00Z", "--shallow-since=2019-01-01T00:00Z"},
		"exclude":      {"--shallow-exclude=light", "--shallow-exclude=v1", "--deepen=1"},
		"all branches": {"--no-single-branch --depth=1", "--deepen=1", "--shallow-since=2020-01-02T00:00Z --shallow-exclude=v1"},
	} {
		var results [2][]string
		for i, url := range []string{h.url, stock.URL + "/.git"} {
			clone := t.TempDir()
			for n, step := range steps {
				if n == 0 {
					h.git(clone, slices.Concat([]string{"-c", "protocol.version=0", "clone", "-q"}, strings.Fields(step), []string{url, "."})...)
				} else {
					h.git(clone, append([]string{"-c", "protocol.version=0", "fetch", "-q"}, strings.Fields(step)...)...)
				}
				results[i] = append(results[i], h.git(clone, "log", "--all", "--format=%cs %p%d")+h.git(clone, "tag"))
			}
			h.git(clone, "fsck", "--full")
		}
		for n, step := range steps {
			if results[0][n] != results[1][n] {
				t.Errorf("%s, after %q:\n%s\nwith git's server:\n%s", name, step, results[0][n], results[1][n])
			}
		}
	}
	for option, want := range map[string]string{"--shallow-since=2021-01-01": "no commits selected", "--shallow-exclude=nothing": "exactly one branch or tag"} {
		if out, err := in(t.TempDir(), "clone", option, h.url, "."); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v\n%s", option, err, out)
		}
	}
}

// mirror is a hub that pulls the working copy of another over HTTPS.
type mirror struct {
	*hub
	upstream string
	remote   git.Remote
}

func newMirror(t *testing.T, front func(http.Handler) http.Handler) *mirror {
	h := newHub(t, git.Config{Limits: git.Limits{ObjectBytes: 100_000}})
	work := h.work(2)
	web := httptest.NewTLSServer(front(gittest.Backend(t, work)))
	t.Cleanup(web.Close)
	return &mirror{h, work, git.Remote{URL: web.URL + "/.git", Client: web.Client()}}
}

// pull expects the upstream's head to arrive, and a clone of the hub to have that many commits.
func (m *mirror) pull(commits int) (clone string) {
	m.t.Helper()
	if commit, changed, err := m.server.Pull(m.t.Context(), "fleet", m.remote, io.Discard); err != nil || !changed || commit != m.head(m.upstream) {
		m.t.Fatalf("pull: %s, changed %v, %v", commit, changed, err)
	}
	m.fsck()
	clone = m.t.TempDir()
	m.git(clone, "clone", "-q", m.url, ".")
	m.git(clone, "fsck", "--full")
	if got := strings.TrimSpace(m.git(clone, "rev-list", "--count", "HEAD")); got != fmt.Sprint(commits) {
		m.t.Errorf("a clone has %s commits, want %d", got, commits)
	}
	return clone
}

func (m *mirror) refused(cause, try string) {
	m.t.Helper()
	_, _, err := m.server.Pull(m.t.Context(), "fleet", m.remote, io.Discard)
	if err == nil || !strings.Contains(err.Error(), cause) || !strings.Contains(remedy.Of(err), try) {
		m.t.Errorf("got %v (try: %s), want %q (try: %s)", err, remedy.Of(err), cause, try)
	}
	m.fsck()
}

func (m *mirror) remove(name string) {
	m.git(m.upstream, "rm", "-q", name)
	m.git(m.upstream, "commit", "-q", "-m", "remove "+name)
}

func noise(size int) string {
	data := make([]byte, size)
	_, _ = rand.Read(data) // never fails
	return string(data)
}

func TestPullFromAzureDevOps(t *testing.T) {
	m := newMirror(t, gittest.Azure)
	text := noise(5000)
	for i := range 5 { // a chain of deltas
		text = text[200:] + noise(200)
		m.commit(m.upstream, "edited", text+fmt.Sprint(i))
	}
	m.pull(7)
	m.commit(m.upstream, "edited", text+"once more")
	m.pull(8)
}

func TestPullPastBadHistory(t *testing.T) {
	m := newMirror(t, gittest.Azure)
	m.git(m.upstream, "branch", "old")
	m.commit(m.upstream, "video", noise(200_000))
	m.refused("a file has 200000 bytes", "large files")
	m.remove("video")
	clone := m.pull(1)
	first := m.head(m.upstream)

	m.commit(m.upstream, "next", "1")
	m.pull(2)
	m.git(clone, "pull", "-q")
	m.git(clone, "fetch", "-q", "--unshallow")
	if refs := m.git(clone, "ls-remote"); strings.Contains(refs, "shallow") {
		t.Errorf("hidden refs are advertised:\n%s", refs)
	}

	m.git(m.upstream, "checkout", "-q", "old")
	m.commit(m.upstream, "forked", "before the history was cut")
	m.git(m.upstream, "checkout", "-q", "main")
	m.git(m.upstream, "merge", "-q", "--no-edit", "old")
	m.pull(6)

	m.commit(m.upstream, `back\slash`, "a name that is refused")
	m.remove(`back\\slash`)
	clone = m.pull(1)
	if _, err := m.server.Tree("fleet", first); err != nil {
		t.Errorf("the commit of an earlier release is lost: %v", err)
	}

	// The source may become a hosted one.
	m.commit(clone, "pushed", "x")
	m.git(clone, "push", "-q", "origin", "main")
	m.fsck()
}

func TestPullMaxBytes(t *testing.T) {
	m := newMirror(t, func(h http.Handler) http.Handler { return h })
	m.commit(m.upstream, "data", noise(50_000))
	m.remote.MaxBytes = 40_000
	m.refused("more than 40000 bytes", "spec.maxBytes")
	m.remote.MaxBytes = 60_000
	m.pull(3)
}

func TestCutTransferKeepsHistory(t *testing.T) {
	cut := filepath.Join(t.TempDir(), "cut once")
	m := newMirror(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet || os.Mkdir(cut, 0o700) != nil {
				h.ServeHTTP(w, r)
				return
			}
			answer := httptest.NewRecorder()
			h.ServeHTTP(answer, r)
			_, _ = w.Write(answer.Body.Bytes()[:answer.Body.Len()/2])
		})
	})
	m.refused("cut", "reaches")
	m.pull(2)
}

// libcurl 7.88 and 8.0 send a part of the body twice when the socket is full.
func TestRepeatedDataOverHTTP2(t *testing.T) {
	h := newHub(t, git.Config{})
	command := strings.Repeat("0", 40) + " " + strings.Repeat("1", 40) + " refs/heads/main\x00report-status side-band-64k"
	body := fmt.Sprintf("%04x%s0000PACK%s", len(command)+4, command, noise(100))
	r := httptest.NewRequest(http.MethodPost, "/git/fleet/git-receive-pack", strings.NewReader(body))
	r.ProtoMajor = 2
	r.Header.Set("Content-Type", "application/x-git-receive-pack-request")
	w := httptest.NewRecorder()
	h.server.ServeHTTP(w, r)
	if !strings.Contains(w.Body.String(), "try: git config http.version HTTP/1.1") {
		t.Errorf("answer: %q", w.Body)
	}
}
