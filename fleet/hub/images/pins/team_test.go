package pins_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

// newTeamWorld shares the upstream with the team loyalty, and not with signage.
func newTeamWorld(t *testing.T) *world {
	w := newWorld(t)
	w.sharedWith = "loyalty"
	w.write("fleet.yaml", "fleet: 1\nteams: {loyalty: {namespaces: [loyalty]}, signage: {namespaces: [signage]}}")
	return w
}

func (w *world) teamApp(team, name, settings, image string) {
	dir := repo.TeamsFolder + "/" + team + "/" + name
	w.write(dir+"/app.yaml", "namespace: "+team+"\n"+settings)
	w.write(dir+"/m.yaml", deployment(name, "image: '"+image+"', "+
		"securityContext: {runAsNonRoot: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}"))
}

// pushAs checks and releases the files as the hub does at one owner's push: in two renderings with one draft.
func (w *world) pushAs(owner string) error {
	fleet, findings := repo.Load(w.files)
	checktest.NoError(w.t, findings.Err())
	draft, made := w.service.Draft(w.release()), w.made[w.release()]
	change := render.Change{Team: owner, TrialImages: w.service.Draft(w.release()), Rest: render.Renderer{
		Accepted: true, Images: draft, Made: func(app, key string) ([]byte, error) { return w.bundles[made[app+key]], nil },
	}}
	result, findings := (&render.Renderer{Images: draft}).RenderChange(w.t.Context(), fleet, change, w.sites, render.Index{})
	if err := findings.Err(); err != nil {
		return err
	}
	if len(result.Missing) > 0 {
		w.t.Fatalf("the release waits for %v", result.Missing)
	}
	w.releases++
	w.made[w.release()] = map[string]wire.Digest{}
	checktest.NoError(w.t, draft.Record(w.t.Context(), w.release()))
	w.assign(result)
	return nil
}

func TestATeamsPushTakesOnlyItsOwnImages(t *testing.T) {
	w := newTeamWorld(t)
	private := w.image(w.hub, "till", "1", "amd64", "private")
	w.image(w.hub, "signage/menu", "1", "amd64", "menu")
	own, vendors := w.image(w.hub, "loyalty/web", "1", "amd64", "web"), w.image(w.origin, "vendor", "1", "amd64", "vendor")
	w.app("till", "", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs(""))

	// The team has uploaded a manifest that names the platform's layer, as a plain blob.
	forged := append(checktest.Must(w.hub.Manifest(t.Context(), "hub.test/till", private.Digest)).Raw, ' ')
	checktest.NoError(t, w.hub.PutBlob(team.With(t.Context(), "loyalty"), digest.FromBytes(forged), bytes.NewReader(forged)))
	for image, want := range map[string]string{
		"hub.test/till:1": "only below loyalty/", "hub.test/signage/menu:1": "only below loyalty/", "hub.test/loyalty:1": "only below loyalty/",
		"hub.test/" + strings.Replace(w.upstream, ":", "_", 1) + "/vendor:1": "only below loyalty/",
		"hub.test/loyalty/web@" + private.Digest.String():                    "the hub has no such image",
		"UPSTREAM/vendor@" + private.Digest.String():                         "does not exist",
		"UPSTREAM/vendor@" + digest.FromBytes(forged).String():               "does not exist",
	} {
		w.teamApp("loyalty", "web", "", image)
		contains(t, fmt.Sprint(w.pushAs("loyalty")), want)
	}
	for image, want := range map[string]digest.Digest{"hub.test/loyalty/web:1": own.Digest, "UPSTREAM/vendor:1": vendors.Digest} {
		w.teamApp("loyalty", "web", "", image)
		checktest.NoError(t, w.pushAs("loyalty"))
		contains(t, w.text("north", "web"), "@"+want.String())
	}

	before := w.requests.Load()
	w.teamApp("signage", "menu", "", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs("signage"))
	if sent := w.requests.Load() - before; sent > 0 || strings.Contains(w.text("north", "menu"), "sha256:") {
		t.Errorf("a team without the upstream caused %d requests, and got %s", sent, w.text("north", "menu"))
	}
	w.reproducible()
}

func TestACopyThatWaitsForAHandoverChangesNoDigest(t *testing.T) {
	w := newTeamWorld(t)
	private := w.image(w.hub, "till", "1", "amd64", "private")
	w.image(w.hub, "loyalty/till", "1", "amd64", "own")
	w.app("till", "namespace: loyalty", "hub.test/till:1")
	checktest.NoError(t, w.pushAs(""))
	w.teamApp("loyalty", "till", "", "hub.test/till:1")
	contains(t, fmt.Sprint(w.pushAs("loyalty")), "only below loyalty/")
	w.teamApp("loyalty", "till", "", "hub.test/loyalty/till:1")
	checktest.NoError(t, w.pushAs("loyalty"))
	contains(t, w.text("north", "till"), "@"+private.Digest.String())
	w.reproducible()
}

func TestAnAppsNamePassesOnNoDigest(t *testing.T) {
	w := newTeamWorld(t)
	w.image(w.origin, "vendor", "1", "amd64", "vendor")
	w.app("menu", "", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs(""))
	q := pinning.Request{App: "menu", Team: "signage", Reference: w.upstream + "/vendor:1"}
	for _, resolver := range []pinning.Resolver{w.service.Draft(w.release()), w.service.Of(w.release())} {
		if pin := checktest.Must(resolver.Pin(t.Context(), []pinning.Request{q}))[0]; pin.Digest != "" {
			t.Errorf("%T gives the team the platform's pin: %+v", resolver, pin)
		}
	}
}

func TestAPushLeavesOtherOwnersImagesAlone(t *testing.T) {
	w := newTeamWorld(t)
	first := w.image(w.origin, "vendor", "1", "amd64", "first")
	w.app("till", "", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs(""))
	w.teamApp("loyalty", "web", "", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs("loyalty"))

	second := w.image(w.origin, "vendor", "1", "amd64", "second")
	w.teamApp("loyalty", "web", "repin: again", "UPSTREAM/vendor:1")
	checktest.NoError(t, w.pushAs("loyalty"))
	w.status.Store(http.StatusServiceUnavailable)
	before := w.requests.Load()
	own := w.image(w.hub, "signage/menu", "1", "amd64", "menu")
	w.teamApp("signage", "menu", "", "hub.test/signage/menu:1")
	checktest.NoError(t, w.pushAs("signage"))
	want := fmt.Sprintf("[{hub.test/signage/menu:1 %s signage} {%[2]s/vendor:1 %[3]s } {%[2]s/vendor:1 %[4]s loyalty}]", own.Digest, w.upstream, first.Digest, second.Digest)
	if got := fmt.Sprint(checktest.Must(w.service.Images(t.Context(), w.release()))); got != want || w.requests.Load() != before {
		t.Errorf("after %d requests the release has\n%s, want\n%s", w.requests.Load()-before, got, want)
	}

	// The team's repin is spent, although a release of another owner lies between.
	w.status.Store(0)
	w.image(w.origin, "vendor", "1", "amd64", "third")
	checktest.NoError(t, w.pushAs("loyalty"))
	contains(t, w.text("north", "web"), second.Digest.String())
	contains(t, w.text("north", "till"), first.Digest.String())
}

func TestLaterLookupsAreTheTeamsToo(t *testing.T) {
	w, ctx := newTeamWorld(t), t.Context()
	w.image(w.origin, "vendor", "north", "amd64", "north")
	w.teamApp("loyalty", "web", "", "UPSTREAM/vendor:${site}")
	checktest.NoError(t, w.pushAs("loyalty"))

	// The platform's new site needs an image of the team that does not exist. That holds back only this app there.
	w.addSite(render.Site{Name: "south"})
	w.app("till", "", "unlisted.example/till:1")
	checktest.NoError(t, w.pushAs(""))
	if w.at("south", "web").Unfit == "" || w.at("south", "till").Unfit != "" {
		t.Errorf("the new site has %+v", w.last.Sites["south"])
	}

	w.image(w.origin, "vendor", "south", "amd64", "south")
	w.servesLayers.Store(true)
	w.sharedWith = ""
	before := w.requests.Load()
	checktest.Must(w.service.Retry(ctx, w.release()))
	images := checktest.Must(w.service.Images(ctx, w.release()))
	if len(images) != 1 {
		t.Fatalf("the release has pinned %v", images)
	}
	if err := w.service.Fetch(ctx, images[0]); !errors.Is(err, imagestore.ErrNotServed) || w.requests.Load() != before {
		t.Errorf("%d requests for a team that has lost the upstream: %v", w.requests.Load()-before, err)
	}
	w.sharedWith = "loyalty"
	checktest.NoError(t, w.service.Fetch(ctx, images[0]))
}
