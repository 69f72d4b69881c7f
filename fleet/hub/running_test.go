package hub_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestAPushChecksTheStepFromWhatSitesRun(t *testing.T) {
	claim := func(size string) map[string]string {
		return map[string]string{"steps/app.yaml": "targets: [{sites: steps=yes}]\n", "steps/m.yaml": "apiVersion: v1\n" +
			"kind: PersistentVolumeClaim\nmetadata: {name: steps}\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: " + size + "}}}\n"}
	}
	shop := joinShop(t, "steps-a", "steps")
	c := fleetClone(t, "stef")
	c.commit("2Gi", claim("2Gi"))
	awaitRelease(t, "steps-a", c.release())
	first, err := shared.hub.Sites().Apps(t.Context(), "steps-a")
	checktest.NoError(t, err)
	c.commit("3Gi", claim("3Gi"))
	awaitRelease(t, "steps-a", c.release())
	c.commit("back to 2Gi", claim("2Gi"))
	if out, err := c.try("push", "hub", "main"); err == nil || !strings.Contains(out, "cannot be changed at site steps-a") {
		t.Fatalf("a claim shrinks: %v\n%s", err, out)
	}

	// The same commit is a revert once the site reports that 3Gi failed.
	shop.close()
	now, _ := shop.now()
	for i, st := range first {
		for _, a := range now.Apps {
			if a.Name == st.Name && a.Bundle != st.Bundle {
				first[i].Wanted, first[i].State = a.Bundle, wire.StateRolledBack
			}
		}
	}
	if _, err := shared.hub.Sites().Report(t.Context(), "steps-a", &wire.Report{Generation: now.Generation, All: true, Apps: first}); err != nil {
		t.Fatal(err)
	}
	c.release()
}

// A pushed app.yml and a pushed link are read. An app.yml that the hub before an upgrade overlooked is not released by
// that upgrade.
func TestOtherSpellingsAndLinksAtTheHub(t *testing.T) {
	const app = "targets: [{sites: spelt=yes}]\n"
	shop := joinShop(t, "spelt-a", "spelt")
	c := fleetClone(t, "solveig")
	c.write(map[string]string{"spelt/app.yml": app, "spelt-shared/m.yaml": keptMap("spelt", "linked")})
	checktest.NoError(t, os.Symlink("../spelt-shared/m.yaml", filepath.Join(c.dir, "spelt/m.yaml")))
	c.commit("spelt", nil)
	awaitRollout(t, c.release(), api.RolloutDone)
	shop.runs("spelt", "linked")
	defer func() {
		c.git("rm", "-q", "-r", "spelt", "spelt-shared")
		c.commit("no links for other tests", nil)
		c.release()
	}()

	before := status(t, "spelt-a")["desiredGeneration"]
	err := shared.hub.StartAsAnother(t.Context(), func(fs.FS) fs.FS {
		other := fstest.MapFS{"overlooked/app.yml": {Data: []byte(app)}, "overlooked/m.yaml": {Data: []byte(keptMap("overlooked", "new"))}}
		checkout := os.DirFS(c.dir)
		if err := fs.WalkDir(checkout, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || strings.HasPrefix(name, ".git") {
				return err
			}
			data, err := fs.ReadFile(checkout, name)
			other[name] = &fstest.MapFile{Data: data}
			return err
		}); err != nil {
			t.Error(err)
		}
		return other
	})
	checktest.NoError(t, err)
	if now := status(t, "spelt-a")["desiredGeneration"]; now != before {
		t.Errorf("the site is assigned something new: generation %v, before %v", now, before)
	}
}
