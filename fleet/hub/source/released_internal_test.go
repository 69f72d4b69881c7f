package source

import (
	"io/fs"
	"testing"
	"testing/fstest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestComposedCommitsOfReleases(t *testing.T) {
	const commit, list = "0e6bef6e2630a0c2eac83fdc74b7479dd10237af", repo.TeamsFolder + "/" + partsFile
	dir := releasedtest.Open(t, "4ed177bf/rollouts.tar.zst").HubFile("git")
	s := &Sources{server: checktest.Must(git.New(git.Config{Dir: dir}))}
	tree := checktest.Must(s.Tree(t.Context(), &api.Source{ObjectMeta: metav1.ObjectMeta{Name: "fleet"}}, commit))
	parts := checktest.Must(ReadParts(tree))
	releasedtest.Whole(t, checktest.Must(fs.ReadFile(tree, list)), storedParts{parts})
	if len(parts) != 2 || parts.Of("loyalty").Message != "points v2\n" {
		t.Errorf("the parts are %+v", parts)
	}

	withPath := releasedtest.Read(t, "993c5ade/hub/commits.json")
	releasedtest.Whole(t, withPath, storedParts{checktest.Must(ReadParts(fstest.MapFS{list: {Data: withPath}}))})
}
