package git_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

func TestTheLimitOfRefsSparesPlansAndReplacements(t *testing.T) {
	h := newHub(t, git.Config{Limits: git.Limits{Refs: 3}, Hooks: git.Hooks{
		PreReceive: func(_ context.Context, push git.Push, _ func(string) (fs.FS, error), _ io.Writer) error {
			if push.Has("plan") && push.Updates[0].Ref == "refs/heads/plan" {
				return git.Planned
			}
			return nil
		},
	}})
	work := h.work(1)
	h.git(work, "push", "-q", "origin", "main", "main:refs/tags/v1")
	h.commit(work, "a", "a")
	h.git(work, "push", "-q", "origin", "main", "main:refs/tags/v2") // moving main adds no ref
	h.commit(work, "b", "b")
	for want, pushes := range map[string][][]string{
		"--delete TAG": {{"origin", "main", "main:refs/tags/v3"}, {"-o", "plan", "origin", "main:refs/tags/v3"}},
		"planned only": {{"-o", "plan", "origin", "HEAD:refs/heads/plan"}},
	} {
		for _, args := range pushes {
			if out, err := in(work, append([]string{"push"}, args...)...); err == nil || !strings.Contains(out, want) {
				t.Errorf("git push %v: want %q: %v\n%s", args, want, err, out)
			}
		}
	}
	h.git(work, "push", "-q", "origin", "main", "main:refs/tags/v3", ":refs/tags/v1")
}

func TestCloneOfMoreThanTenThousandTags(t *testing.T) {
	slowtest.Skip(t)
	h := newHub(t, git.Config{})
	work := h.work(1)
	h.git(work, "push", "-q", "origin", "main")
	// Written as a replica would, which the server must notice although it has read the refs before.
	refs := fmt.Sprintf("%s refs/heads/main\n", h.head(work))
	var tags strings.Builder
	for i := range 10_100 {
		fmt.Fprintf(&tags, "%s refs/tags/v%05d\n", h.head(work), i)
	}
	checktest.NoError(t, os.WriteFile(filepath.Join(h.dir, "fleet.git", "packed-refs"), []byte(refs+tags.String()), 0o600))
	h.commit(work, "a", "a")
	h.git(work, "tag", "-m", "annotated", "next")
	h.git(work, "push", "-q", "origin", "main", "next")
	clone := filepath.Join(t.TempDir(), "clone")
	h.git(work, "clone", "-q", h.url, clone)
	if n := len(strings.Fields(h.git(clone, "tag"))); n != 10_101 {
		t.Errorf("the clone has %d tags", n)
	}
}

func TestAJoinLeavesLargerPacksAlone(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(1)
	h.commit(work, "large", noise(200<<10))
	h.git(work, "push", "-q", "origin", "main")
	large, err := filepath.Glob(filepath.Join(h.dir, "fleet.git", "objects", "pack", "*.pack"))
	checktest.NoError(t, err)
	for i := range 39 {
		h.commit(work, "small", fmt.Sprint(i))
		h.git(work, "push", "-q", "origin", "main")
	}
	marks, err := filepath.Glob(filepath.Join(h.dir, "fleet.git", "superseded", "*"))
	if err != nil || len(marks) != 39 || strings.Contains(strings.Join(marks, " "), strings.TrimSuffix(filepath.Base(large[0]), ".pack")) {
		t.Errorf("joined %v, but the large pack is %v: %v", marks, large, err)
	}
	h.fsck()
}

// The side branch begins before the commit that the client has, so its path never meets a common commit.
func TestFetchOfAMergeFromAnOldBranch(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(3)
	h.git(work, "push", "-q", "origin", "main")
	clone := filepath.Join(t.TempDir(), "clone")
	h.git(work, "clone", "-q", h.url, clone)
	h.git(work, "checkout", "-q", "-b", "side", "HEAD~1")
	h.commit(work, "side", "x")
	h.git(work, "checkout", "-q", "main")
	h.git(work, "merge", "-q", "--no-edit", "side")
	h.git(work, "push", "-q", "origin", "main")
	h.git(clone, "pull", "-q")
	h.git(clone, "fsck", "--full")
	if h.head(clone) != h.head(work) {
		t.Error("the clone differs")
	}
}

func TestLooseObjectsAreRead(t *testing.T) {
	h := newHub(t, git.Config{})
	work := h.work(2)
	h.git(work, "push", "-q", filepath.Join(h.dir, "fleet.git"), "main") // git itself unpacks so few objects
	tree, err := h.server.Tree("fleet", h.head(work))
	checktest.NoError(t, err)
	if text, err := fs.ReadFile(tree, "apps/a1.yaml"); err != nil || string(text) != "n: 1\n" {
		t.Errorf("read %q: %v", text, err)
	}
}
