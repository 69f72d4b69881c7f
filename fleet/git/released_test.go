package git_test

import (
	"net/http/httptest"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestShallowRepositoryOfARelease(t *testing.T) {
	h := &hub{t: t, dir: releasedtest.Open(t, "882947c5/hub/pulled").Dir()}
	web := httptest.NewServer(checktest.Must(git.New(git.Config{Dir: h.dir})))
	defer web.Close()
	clone := t.TempDir()
	h.git(clone, "clone", "-q", web.URL+"/git/fleet", ".")
	h.git(clone, "fsck", "--full")
	got := h.git(clone, "rev-list", "--count", "HEAD") + h.git(clone, "rev-parse", "--is-shallow-repository")
	if got != "2\ntrue\n" {
		t.Errorf("the number of commits, and whether the clone is shallow:\n%s", got)
	}
}
