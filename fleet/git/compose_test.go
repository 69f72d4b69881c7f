package git_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestComposedCommitsAreValidAndTheSameEverywhere(t *testing.T) {
	work := map[string]string{}
	heads := map[string]string{}
	var commits []string
	for range 2 {
		h := newHub(t, git.Config{})
		for repo, files := range map[string][]string{"fleet": {"fleet.yaml", ".teams/forged/a", ".teams.txt", "apps/a"}, "a": {"x/app.yaml"}} {
			if work[repo] == "" {
				work[repo] = t.TempDir()
				for _, name := range files {
					checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(work[repo], name)), 0o700))
					checktest.NoError(t, os.WriteFile(filepath.Join(work[repo], name), []byte(name), 0o600))
				}
				h.git(work[repo], "init", "-q", "-b", "main")
				h.git(work[repo], "add", "-A")
				h.git(work[repo], "commit", "-qm", "first")
				heads[repo] = strings.TrimSpace(h.git(work[repo], "rev-parse", "HEAD"))
			}
			checktest.NoError(t, h.server.Create(repo))
			h.git(work[repo], "push", "-q", strings.TrimSuffix(h.url, "fleet")+repo, "main")
		}
		first := checktest.Must(h.server.Compose(t.Context(), "all", git.Composition{
			Root: git.Subtree{Repo: "fleet", Commit: heads["fleet"]}, Grafts: map[string]git.Subtree{"a": {Repo: "a", Commit: heads["a"]}},
		}))
		second := checktest.Must(h.server.Compose(t.Context(), "all", git.Composition{
			Root: git.Subtree{Repo: "all", Commit: first}, Files: map[string][]byte{"a.json": []byte("{}")},
			Grafts: map[string]git.Subtree{"a": {Repo: "all", Commit: first, Dir: ".teams/a"}},
		}))
		commits = append(commits, second)
		if data, err := fs.ReadFile(checktest.Must(h.server.Tree("all", second)), ".teams/a/x/app.yaml"); string(data) != "x/app.yaml" {
			t.Errorf("the grafted file: %q, %v", data, err)
		}

		clone := t.TempDir()
		h.git(clone, "init", "-q")
		h.git(clone, "-c", "fetch.fsckObjects=true", "fetch", "-q", strings.TrimSuffix(h.url, "fleet")+"all", "main")
		h.git(clone, "fsck", "--strict")
		const want = ".teams.txt\n.teams/a/x/app.yaml\napps/a\nfleet.yaml\n"
		if got := h.git(clone, "ls-tree", "-r", "--name-only", first); got != want {
			t.Errorf("the earlier commit has:\n%s", got)
		}
	}
	if commits[0] != commits[1] {
		t.Errorf("two servers composed %v", commits)
	}
}
