package git_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/checktest"
)

// A hub's backup holds only files, so a repository that was empty comes back without its directories.
func TestFirstPushAfterARestore(t *testing.T) {
	h := newHub(t, git.Config{})
	checktest.NoError(t, os.RemoveAll(filepath.Join(h.dir, "fleet.git", "objects")))
	work := h.work(1)
	h.git(work, "push", "origin", "main")
	if head, err := h.server.Head("fleet", git.DefaultBranch); head != h.head(work) {
		t.Errorf("the head is %q: %v", head, err)
	}
}
