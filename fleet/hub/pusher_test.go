package hub_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
)

// refuseWrites makes inserts and updates of the matching rows of a table fail until the returned function is called.
func refuseWrites(t *testing.T, table, condition string) (allow func()) {
	t.Helper()
	for _, verb := range []string{"INSERT", "UPDATE"} {
		forget(t, "CREATE TRIGGER refuse_"+verb+" BEFORE "+verb+" ON "+table+" WHEN "+condition+
			" BEGIN SELECT RAISE(ABORT, 'the disk is full'); END")
	}
	return func() { forget(t, "DROP TRIGGER IF EXISTS refuse_INSERT; DROP TRIGGER IF EXISTS refuse_UPDATE") }
}

// The reconciler makes a release when the push fails to, and also when a site changes at the moment of the push.
func TestReleaseByTheReconcilerNamesThePusher(t *testing.T) {
	c := fleetClone(t, "late-pusher")
	c.commit("late", map[string]string{"README.md": "released by the reconciler"})
	commit := strings.TrimSpace(c.git("rev-parse", "HEAD"))
	last, err := shared.hub.Sites().LastRelease(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	allow := refuseWrites(t, "objects", "NEW.kind = 'cohorts'")
	defer allow()
	if out := c.git("push", "hub", "main"); !strings.Contains(out, "accepted, but not released yet") {
		t.Fatalf("the push was expected to leave the release to the reconciler:\n%s", out)
	}
	allow()

	var name, pushedBy string
	eventually(t, "the release", func() string {
		list, err := shared.objects.Resource(api.GroupVersion.WithResource("releases")).List(t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		for _, release := range list.Items {
			if of, _, _ := unstructured.NestedString(release.Object, "spec", "commit"); of == commit {
				name = release.GetName()
				pushedBy, _, _ = unstructured.NestedString(release.Object, "spec", "pushedBy")
				return ""
			}
		}
		return "the commit has no release"
	})
	if pushedBy != "late-pusher" || name != fmt.Sprintf("r-%06d", last+1) {
		t.Fatalf("%s, after release %d, was pushed by %q", name, last, pushedBy)
	}
	eventually(t, "the audit log", func() string {
		log, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))
		if err != nil {
			return err.Error()
		}
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, `"event":"release","user":"late-pusher","release":"`+name+`"`) {
				return ""
			}
		}
		return "no entry names the release and its pusher"
	})
}

func TestPushIsRefusedIfThePusherCannotBeStored(t *testing.T) {
	c := fleetClone(t, "unrecorded-pusher")
	c.commit("unrecorded", map[string]string{"README.md": "refused at first"})
	before := c.git("ls-remote", "hub", "main")
	allow := refuseWrites(t, "objects", "NEW.kind = 'pushers'")
	defer allow()
	out, err := c.try("push", "hub", "main")
	if err == nil || !strings.Contains(out, "the disk is full") || !strings.Contains(out, "push again") {
		t.Fatalf("got %v, want a refusal with cause and remedy:\n%s", err, out)
	}
	if after := c.git("ls-remote", "hub", "main"); after != before {
		t.Fatalf("the branch moved from %q to %q", before, after)
	}
	allow()
	c.release()
}
