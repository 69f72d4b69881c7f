package hub_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

func TestRetentionHasAMinimum(t *testing.T) {
	for _, keep := range []int{-1, 199} {
		if _, err := hub.New(hub.Config{DataDir: t.TempDir(), KeepReleases: keep}); err == nil || !strings.Contains(err.Error(), "--keep-releases") {
			t.Errorf("keeping %d releases: %v", keep, err)
		}
	}
}

func TestOldReleases(t *testing.T) {
	slowtest.Skip(t)
	ctx, releases := t.Context(), kinds.Client[api.Release](shared.objects)
	simulate(t, "aged", 1)
	all, _ := shared.hub.Sites().AllRemembered()
	site := all[0].Name
	makeSite(t, "aged-pinned", "aged")
	config := func(name, text string) string {
		return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + ", namespace: default}\ndata: {text: " + text + "}\n"
	}
	c := fleetClone(t, "historian")
	c.write(map[string]string{"steady/app.yaml": "description: steady\n", "busy/app.yaml": "description: busy\n"})
	// The app steady changes in the third release and changes back in the fourth.
	const pinned, unused, changed, reverted, byUser, count = 0, 5, 2, 3, 4, 38
	var names []string
	for i := range count {
		c.commit(fmt.Sprint("step ", i), map[string]string{
			"steady/c.yaml": config("steady", fmt.Sprint("is-", i == changed)), "busy/c.yaml": config("busy", fmt.Sprint("step-", i)),
		})
		if names = append(names, c.release()); i == pinned {
			patchSite(t, "aged-pinned", `{"spec":{"pin":"`+names[i]+`"}}`)
		}
		if i <= unused+1 {
			awaitRollout(t, names[i], api.RolloutDone)
		}
	}
	newest := awaitRollout(t, names[count-1], api.RolloutDone)
	for _, name := range names[:count-2] { // as the hub does a hundred releases later
		if err := shared.objects.Resource(rolloutsResource).Delete(ctx, name, metav1.DeleteOptions{}); !apierrors.IsForbidden(err) {
			checktest.NoError(t, err)
		}
	}
	rows := func(release string) (found []sites.Kind) {
		for _, kind := range []sites.Kind{"made", "cohorts", "images", "release-index", "release-origins"} {
			if _, err := shared.hub.Sites().Object(ctx, kind, release); !errors.Is(err, sites.ErrNotFound) {
				found = append(found, kind)
			}
		}
		return found
	}

	t.Run("a start indexes what an older hub has released", func(t *testing.T) {
		for _, name := range names[reverted:] {
			checktest.NoError(t, shared.hub.Sites().DeleteObject(ctx, "release-index", name))
			checktest.NoError(t, shared.hub.Sites().DeleteObject(ctx, "release-origins", name))
		}
		checktest.NoError(t, shared.hub.StartAsAnother(ctx, func(tree fs.FS) fs.FS { return tree }))
		for _, name := range names {
			if found := rows(name); len(found) != 5 {
				t.Errorf("%s has the rows %v", name, found)
			}
		}
	})
	t.Run("lists are paged", func(t *testing.T) {
		client, err := hubclient.New(shared.config)
		checktest.NoError(t, err)
		for before, want := range map[string][]string{"": names[count-3:], names[10]: names[7:10]} {
			list, older, err := client.LastReleases(ctx, 3, before)
			if err != nil || !older || !slices.EqualFunc(list, want, func(r api.Release, name string) bool { return r.Name == name }) {
				t.Errorf("3 before %q: %d releases, older %t: %v", before, len(list), older, err)
			}
		}
		whole, err := releases.List(ctx, metav1.ListOptions{})
		checktest.NoError(t, err)
		if list, older, err := client.LastReleases(ctx, 0, ""); err != nil || older || len(list) != len(whole.Items) {
			t.Errorf("%d of %d releases, older %t: %v", len(list), len(whole.Items), older, err)
		}
		for query, want := range map[string]int{"limit=3": 200, "limit=0": 400, "limit=10001": 400, "limit=3&before=x": 400} {
			status, body := call(t, shared.http, "", http.MethodGet, "/v1/release-page?"+query, nil)
			if status != want || (status == http.StatusOK && !strings.Contains(body, "continue")) {
				t.Errorf("%s: %d %s", query, status, body)
			}
		}
	})
	t.Run("the dashboard finds old releases", func(t *testing.T) {
		p := signIn(t, "aged-viewer", "atoll-fleet-viewer")
		eventually(t, "the origin of steady", func() string {
			_, body, _ := p.ask(http.MethodGet, "/ui/api/audit?site="+site, nil, p.own()...)
			var page struct {
				Origins []struct {
					App     string
					Release dashboard.Release
				}
			}
			checktest.NoError(t, json.Unmarshal([]byte(body), &page))
			for _, o := range page.Origins {
				if o.App == "steady" && o.Release.Name == names[reverted] {
					return ""
				}
			}
			return fmt.Sprintf("%+v", page)
		})
		_, body, _ := p.ask(http.MethodGet, "/ui/api/releases/"+names[6]+"/changes", nil, p.own()...)
		if !strings.Contains(body, `"before":"`+names[5]+`"`) {
			t.Errorf("the changes of %s: %s", names[6], body)
		}
	})
	t.Run("a start removes the rows of a release that a user has deleted", func(t *testing.T) {
		checktest.NoError(t, releases.Delete(ctx, names[byUser], metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationForeground)}))
		eventually(t, "the garbage collector ends the deletion", func() string {
			if _, err := releases.Get(ctx, names[byUser], metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return fmt.Sprint("the release is still there: ", err)
			}
			return ""
		})
		checktest.NoError(t, shared.hub.StartAsAnother(ctx, func(tree fs.FS) fs.FS { return tree }))
		if found := rows(names[byUser]); found != nil {
			t.Errorf("%s still has the rows %v", names[byUser], found)
		}
	})
	t.Run("retention spares what is needed", func(t *testing.T) {
		if n, err := shared.hub.CollectReleases(ctx, 1_000_000); n != 0 || err != nil {
			t.Fatalf("deleted %d of the newest releases: %v", n, err)
		}
		_, err := shared.hub.CollectReleases(ctx, 1)
		checktest.NoError(t, err)
		for name, want := range map[string]bool{
			names[pinned]: true, names[reverted]: true, newest.Name: true, newest.Status.DefaultUndo(): true, names[unused]: false,
			names[changed]: true, // an undo of steady returns to it
		} {
			_, err := releases.Get(ctx, name, metav1.GetOptions{})
			if found := rows(name); want != (err == nil) || want != (len(found) == 5) || (!want && found != nil) {
				t.Errorf("%s: want it kept: %t; it has the rows %v: %v", name, want, found, err)
			}
		}
		c.commit("after retention", map[string]string{"busy/c.yaml": config("busy", "later")})
		awaitRelease(t, site, c.release())
	})
}
