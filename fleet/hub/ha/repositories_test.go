package ha

import (
	"context"
	"io"
	"io/fs"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

const repoName = "fleet"

// replica is the part of a hub that accepts pushes.
type replica struct {
	*Elector
	server *git.Server
	url    string
	during chan func() // runs once, in the middle of a push
}

func newReplica(t *testing.T, database string) *replica {
	t.Helper()
	store, err := sites.Open(t.Context(), sites.Config{Postgres: database})
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = store.Close() })
	dir := t.TempDir()
	h := &replica{Elector: NewElector(Config{Sites: store, DataDir: dir, GitDir: filepath.Join(dir, "git"), Log: slog.New(slog.DiscardHandler)})}
	h.during = make(chan func(), 1)
	h.server, err = git.New(git.Config{Dir: h.cfg.GitDir, Keep: h.StoreRepository, Hooks: git.Hooks{
		PreReceive: func(context.Context, git.Push, func(string) (fs.FS, error), io.Writer) error {
			select {
			case do := <-h.during:
				do()
			default:
			}
			return nil
		},
	}})
	checktest.NoError(t, err)
	checktest.NoError(t, h.server.Create(repoName))
	web := httptest.NewServer(h.server)
	t.Cleanup(web.Close)
	h.url = web.URL + "/git/" + repoName
	return h
}

func (h *replica) lead(t *testing.T) {
	t.Helper()
	checktest.NoError(t, h.takeOver(t.Context()))
}

func runGit(t *testing.T, dir string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "LC_ALL=C", "no_proxy=127.0.0.1",
		"GIT_AUTHOR_NAME=Ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=Ann", "GIT_COMMITTER_EMAIL=ann@example.com")
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// A replica loses the leadership in the middle of a push, and the new leader accepts another push meanwhile. The
// acknowledged push survives.
func TestPushWhileTheLeadChanges(t *testing.T) {
	database := postgrestest.Start(t, "postgres")
	a, b := newReplica(t, database), newReplica(t, database)
	must := func(dir string, args ...string) string {
		t.Helper()
		out, err := runGit(t, dir, args...)
		if err != nil {
			t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}
	ann, ben := filepath.Join(t.TempDir(), "ann"), filepath.Join(t.TempDir(), "ben")
	must(filepath.Dir(ann), "init", "-q", "-b", "main", ann)
	must(ann, "commit", "-q", "--allow-empty", "-m", "first")
	a.lead(t)
	must(ann, "push", "-q", a.url, "main")
	for _, row := range []struct {
		name  string
		again bool // the first one leads again before its push is over
		want  string
	}{
		{"and stays away", false, "another hub leads"},
		{"and comes back", true, "behind the database"},
	} {
		t.Run(row.name, func(t *testing.T) {
			a.lead(t)
			must(filepath.Dir(ben), "clone", "-q", a.url, ben)
			defer func() { _ = os.RemoveAll(ben) }()
			must(ben, "commit", "-q", "--allow-empty", "-m", "ben's, "+row.name)
			must(ann, "commit", "-q", "--allow-empty", "-m", "ann's, "+row.name)
			a.during <- func() {
				b.lead(t)
				must(ben, "push", "-q", b.url, "main")
				if row.again {
					a.lead(t)
				}
			}
			if out, err := runGit(t, ann, "push", a.url, "main"); err == nil || !strings.Contains(out, row.want) {
				t.Errorf("ann's push: %v\n%s", err, out)
			}
			a.lead(t)
			if head, err := a.server.Head(repoName, git.DefaultBranch); err != nil || head != must(ben, "rev-parse", "HEAD") {
				t.Errorf("ben's commit is gone: the branch is at %s, %v", head, err)
			}
			must(ann, "fetch", "-q", a.url, "main")
			must(ann, "reset", "-q", "--hard", "FETCH_HEAD")
		})
	}
}

// A single hub becomes a replica: its repositories go to the database, and repacked packs leave the database.
func TestRepositoriesOfAHubThatWasAlone(t *testing.T) {
	slowtest.Skip(t)
	database := postgrestest.Start(t, "postgres")
	a, b := newReplica(t, database), newReplica(t, database)
	work := t.TempDir()
	push := func() string {
		t.Helper()
		for _, args := range [][]string{{"commit", "-q", "--allow-empty", "-m", "more"}, {"push", "-q", a.url, "main"}} {
			if out, err := runGit(t, work, args...); err != nil {
				t.Fatalf("git %s: %v\n%s", args[0], err, out)
			}
		}
		head, err := a.server.Head(repoName, git.DefaultBranch)
		checktest.NoError(t, err)
		return head
	}
	is := func(h *replica, want string) {
		t.Helper()
		h.lead(t)
		if head, err := h.server.Head(repoName, git.DefaultBranch); err != nil || head != want {
			t.Fatalf("the other hub is at %q, not at %s: %v", head, want, err)
		}
		if out, err := runGit(t, t.TempDir(), "clone", "-q", h.url, "."); err != nil {
			t.Fatalf("what the other hub has cannot be cloned: %v\n%s", err, out)
		}
	}
	if out, err := runGit(t, work, "init", "-q", "-b", "main"); err != nil {
		t.Fatal(out)
	}
	a.lead(t)
	head := push()
	for _, name := range a.shared(t) { // as if it had never been there
		checktest.NoError(t, a.cfg.Sites.DeleteFile(t.Context(), name))
	}
	a.lead(t)
	is(b, head)

	a.lead(t)
	for range 45 { // so many packs are joined
		push()
	}
	marks, err := filepath.Glob(filepath.Join(a.cfg.GitDir, "*", "superseded", "*"))
	if err != nil || len(marks) == 0 {
		t.Fatalf("nothing was joined: %v", err)
	}
	long := time.Now().Add(-24 * time.Hour)
	for _, mark := range marks {
		checktest.NoError(t, os.Chtimes(mark, long, long))
	}
	push() // the old packs leave the directory after this one, and the database with the next
	head = push()
	if names := a.shared(t); len(names) > 40 {
		t.Errorf("%d files are in the database after %d packs were joined", len(names), len(marks))
	}
	is(newReplica(t, database), head)
}

func (h *replica) shared(t *testing.T) []string {
	t.Helper()
	names, err := h.cfg.Sites.FileNames(t.Context(), "git/")
	checktest.NoError(t, err)
	return names
}
