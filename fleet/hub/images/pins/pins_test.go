package pins_test

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestEveryEngineAndPlaceIsPinned(t *testing.T) {
	w := newWorld(t)
	d := w.image(w.hub, "till", "1", "amd64", "a").Digest.String()
	w.image(w.hub, "till", "latest", "amd64", "a")
	w.write("raw/app.yaml", "images: [hub.test/till:1, elsewhere.test/db:2]")
	w.write("raw/m.yaml", deployment("raw", "image: hub.test/till")+"      volumes: [{name: v, image: {reference: 'hub.test/till:1'}}]\n")
	w.app("kust", "", "placeholder")
	w.write("kust/kustomization.yaml", "resources: [m.yaml]\nimages: [{name: placeholder, newName: hub.test/till, newTag: '1'}]")
	w.write("chart/app.yaml", "values: {tag: '1'}")
	w.write("chart/Chart.yaml", "apiVersion: v2\nname: chart\nversion: 1.0.0")
	w.write("chart/templates/hook.yaml", `apiVersion: v1
kind: Pod
metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}}
spec: {containers: [{name: a, image: "hub.test/till:{{ .Values.tag }}"}]}`)
	w.app("other", "", "elsewhere.test/x:1")
	plan := w.push()
	t.Log(plan)
	contains(t, w.text("north", "raw"), `"image":"hub.test/till@`+d+`","imagePullPolicy":"IfNotPresent"`,
		`"reference":"hub.test/till:1@`+d, `{"listed":true,"reference":"elsewhere.test/db:2"}`,
		`{"digest":"`+d+`","listed":true,"reference":"hub.test/till:1"}`, `"requires":3`)
	contains(t, w.text("north", "kust"), `"image":"hub.test/till:1@`+d)
	contains(t, w.text("north", "chart"), `"hooks":`, `"image":"hub.test/till:1@`+d)
	contains(t, plan, "plus 2 images of unknown size", "elsewhere.test/x:1 other - ? not served by the hub")
	if strings.Contains(plan, "warning") || strings.Contains(w.text("north", "other"), `"images"`) {
		t.Errorf("a warning, or a pin of an image that the hub does not serve:\n%s", plan)
	}
	w.reproducible()
	if roots := checktest.Must(w.service.Digests(t.Context(), nil)); len(roots) != 1 || !roots[wire.Digest(d)] {
		t.Errorf("the roots of the assignments are %v", roots)
	}
}

func TestMissingTagIsRefused(t *testing.T) {
	w := newWorld(t)
	w.app("till", "", "hub.test/till:9")
	w.app("db", "\nimages: [UPSTREAM/db:9]", "elsewhere.test/operator:1")
	w.refused("till/m.yaml:9: spec.template.spec.containers[0].image: image hub.test/till:9: the hub has no such image try: push the image",
		"db/app.yaml:2: images: image "+w.upstream+"/db:9: its registry says that it does not exist try: correct")

	// Neither of these asks for the image.
	w.write("till/m.yaml", deployment("till", "image: hub.test/till:9")+"  replicas: 0\n")
	w.write("db/app.yaml", "")
	w.write("db/m.yaml", deployment("db", "image: UPSTREAM/db:9, imagePullPolicy: Never"))
	contains(t, w.push(), "left as written: the hub has no such image", "preloaded")
	w.reproducible()
}

func TestPlanCountsOnlyNewLayers(t *testing.T) {
	w := newWorld(t)
	w.sites[0].Architectures = []string{"amd64"}
	w.addSite(render.Site{Name: "south", Architectures: []string{"arm64"}})
	index := func(tag string, images ...ocispec.Descriptor) {
		i := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex, Manifests: images}
		checktest.Must(w.origin.PutManifest(t.Context(), "till", tag, i.MediaType, checktest.Must(json.Marshal(i))))
	}
	index("1", w.image(w.origin, "till", "x", "amd64", "base", "a"), w.image(w.origin, "till", "x", "arm64", "armbase", "b"))
	w.app("till", "", "UPSTREAM/till:1")
	contains(t, w.push(), "at most 783 KiB to fetch for a site, 1.2 MiB for all")

	index("2", w.image(w.origin, "till", "x", "amd64", "base", "cc"), w.image(w.origin, "till", "x", "arm", "e"))
	w.app("till", "", "UPSTREAM/till:2")
	contains(t, w.push(), "at most 197 KiB to fetch for a site", "is not built for linux/arm64, which 1 site (south) runs; it has amd64, arm")

	w.image(w.hub, "pos", "1", "amd64", "base", "d")
	w.app("pos", "targets: [{sites: '!none'}]", "hub.test/pos:1")
	w.sites = w.sites[:1]
	contains(t, w.push(), "at most 99 KiB to fetch for a site")
}

func TestMovedTagWaitsForRepin(t *testing.T) {
	w := newWorld(t)
	first := wire.Digest(w.image(w.origin, "till", "1", "amd64", "a").Digest)
	w.app("till", "", "UPSTREAM/till:1")
	w.push()
	second := wire.Digest(w.image(w.origin, "till", "1", "amd64", "b").Digest)
	w.reproducible()
	contains(t, w.push(), "0 of 1 site get", "the tag has moved to "+second.Short()+": change repin")

	w.write("till/app.yaml", "repin: 1")
	contains(t, w.push(), "till changed", second.Short()+" 98 KiB was "+first.Short())
	w.image(w.origin, "till", "1", "amd64", "c")
	contains(t, w.push(), "0 of 1 site get")
	contains(t, w.text("north", "till"), string(second))
	if roots := checktest.Must(w.service.Digests(t.Context(), []string{"r-1"})); !roots[first] || !roots[second] {
		t.Errorf("roots: %v", roots)
	}
}

func TestFailingUpstreamRefusesOnlyNewImages(t *testing.T) {
	for name, row := range map[string]struct {
		status int32
		want   string
	}{
		"down": {http.StatusBadGateway, "unreachable"}, "401": {http.StatusUnauthorized, "access denied"},
		"429": {http.StatusTooManyRequests, "rate limited"}, "slow": {-1, "did not answer in time"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.image(w.origin, "db", "1", "amd64", "a")
			w.image(w.origin, "db", "2", "amd64", "b")
			w.image(w.hub, "till", "1", "amd64", "c")
			w.app("db", "", "UPSTREAM/db:1")
			w.push()
			before := w.at("north", "db").Digest

			w.status.Store(row.status)
			if row.status < 0 {
				w.service.LookupTimeout = 3 * time.Second
			}
			w.app("till", "", "hub.test/till:1")
			contains(t, w.push(), "till new", "db same")
			if w.at("north", "db").Digest != before {
				t.Error("the outage changed an app")
			}
			w.app("db", "", "UPSTREAM/db:2")
			w.refused("db/m.yaml:9", "/db:2", row.want, "try:")
		})
	}
}

func TestRunningImagesStayAsWritten(t *testing.T) {
	for _, event := range []string{"hub upgraded", "upstream listed"} {
		t.Run(event, func(t *testing.T) {
			w := newWorld(t)
			d := w.image(w.origin, "till", "1", "amd64", "a").Digest.String()
			w.image(w.origin, "till", "2", "amd64", "b")
			w.app("till", "", "UPSTREAM/till:1")
			w.app("pos", "variables: {version: {type: string, default: '1'}}", "UPSTREAM/till:${version}")
			if event == "hub upgraded" {
				checktest.Must(w.try(nil))
			} else {
				w.listed.Store(false)
				w.push()
				w.listed.Store(true)
			}
			w.reproducible()
			contains(t, w.push(), "0 of 1 site get", "set repin in app.yaml")
			if n := w.requests.Load(); n > 0 {
				t.Errorf("%d requests", n)
			}
			w.reproducible()

			w.write("pos/app.yaml", "variables: {version: {type: string, default: '1'}}\nrepin: 2026-12-26")
			w.app("till", "", "UPSTREAM/till:2")
			w.push()
			contains(t, w.text("north", "pos"), "/till:1@"+d)
			contains(t, w.text("north", "till"), "/till:2@sha256:")
		})
	}
}

func TestImageThroughSiteVariable(t *testing.T) {
	w := newWorld(t)
	one, two := w.image(w.hub, "till", "1", "amd64", "a").Digest.String(), w.image(w.hub, "till", "2", "amd64", "b").Digest.String()
	w.addSite(render.Site{Name: "south", Variables: map[string]any{"version": "2"}})
	w.addSite(render.Site{Name: "typo", Variables: map[string]any{"version": "3"}})
	w.app("till", "variables: {version: {type: string, default: '1'}}", "hub.test/till:${version}")
	contains(t, w.push(), "app till stays as it is on 1 site (typo): image hub.test/till:3: the hub has no such image")
	contains(t, w.text("north", "till"), "till:1@"+one)
	contains(t, w.text("south", "till"), "till:2@"+two)
	if strings.Contains(w.text("north", "till"), two) {
		t.Error("a bundle names the image of another site")
	}
	w.reproducible()

	// A site is edited after the push, and the missing image arrives.
	four := w.image(w.hub, "till", "4", "amd64", "d").Digest.String()
	w.sites[1].Variables["version"] = "4"
	if checktest.Must(w.service.Retry(t.Context(), w.release())) {
		t.Error("a missing image was resolved")
	}
	three := w.image(w.hub, "till", "3", "amd64", "c").Digest.String()
	if !checktest.Must(w.service.Retry(t.Context(), w.release())) {
		t.Error("the image that arrived was not resolved")
	}
	w.assign(w.again(true))
	contains(t, w.text("south", "till"), "till:4@"+four)
	contains(t, w.text("typo", "till"), "till:3@"+three)
	w.image(w.hub, "till", "4", "amd64", "moved")
	w.reproducible()

	w.write("till/app.yaml", "variables: {version: {type: string, default: '7'}}")
	w.refused("image hub.test/till:7: the hub has no such image (with the variables of site north)")
}

func TestMissingImageOfUnusedOverlay(t *testing.T) {
	w := newWorld(t)
	w.app("till", "overlays: [{name: big, sites: size=big, path: big}]", "elsewhere.test/till:1")
	w.write("till/big/m.yaml", deployment("till", "image: UPSTREAM/till:big"))
	contains(t, w.push(), "warning: till/big/m.yaml:9", "does not exist (no site has variant big)")
	w.reproducible()
	w.write("sites/north.yaml", "site: north\nlabels: {size: big}")
	w.refused("till/big/m.yaml:9", "does not exist")
}

// A commit is resolved again if the hub restarts between its check and its release.
func TestAcceptedCommitWaitsForItsImages(t *testing.T) {
	w := newWorld(t)
	w.app("till", "", "UPSTREAM/till:1")
	w.status.Store(http.StatusBadGateway)
	fleet, _ := repo.Load(w.files)
	renderer := render.Renderer{Accepted: true, Images: w.service.Draft("")}
	result, findings := renderer.Render(t.Context(), fleet, w.sites, render.Index{})
	checktest.NoError(t, findings.Err())
	contains(t, result.Missing["till"], "/till:1", "unreachable")
}

func TestOlderSiteIsHeldBackFromHostedImagesOnly(t *testing.T) {
	w := newWorld(t)
	w.addSite(render.Site{Name: "old", Capability: new(wire.CapabilityTraffic)})
	w.image(w.hub, "till", "1", "amd64", "a")
	w.image(w.origin, "db", "1", "amd64", "b")
	w.app("till", "", "hub.test/till:1")
	w.app("db", "", "UPSTREAM/db:1")
	contains(t, w.push(), "app till stays as it is on 1 site (old): the site needs an upgrade")
	if w.at("old", "db").Unfit+w.at("north", "till").Unfit != "" {
		t.Errorf("more is held back: %v", w.last.Sites)
	}
	contains(t, w.text("old", "db"), "/db:1@sha256:")
	w.reproducible()
}

func TestKeysBindEveryNewImage(t *testing.T) {
	w := newWorld(t)
	w.image(w.hub, "till", "1", "amd64", "a")
	w.image(w.hub, "till", "2", "amd64", "b")
	w.app("till", "", "hub.test/till:1")
	w.app("db", "", "elsewhere.test/db:1")
	w.push()
	key := checktest.Must(os.ReadFile("../signature/testdata/cosign.pub"))
	checktest.NoError(t, w.policy.Add(map[string][]byte{"a.pub": key, "unsigned": []byte("exempt.test")}))
	w.app("tool", "", "exempt.test/tool:1")
	contains(t, w.push(), "released earlier, but has no signature", "signature not checked")

	for container, want := range map[string]string{
		"image: hub.test/till:2":                         "has no signature by one of the hub's keys try: cosign sign",
		"image: elsewhere.test/till:2":                   "needs a signature, which the hub cannot check",
		"image: hub.test/till:2, imagePullPolicy: Never": "needs a signature, which the hub cannot check",
	} {
		for _, replicas := range []string{"0", "1"} {
			w.write("till/m.yaml", deployment("till", container)+"  replicas: "+replicas+"\n")
			w.refused(want)
		}
	}
}

func TestListedImagesAreChecked(t *testing.T) {
	w := newWorld(t)
	w.app("db", "images: [7, 'Not Valid', a:1, a:1, 'a:${nope}', {image: a}]\nrepin: [1]", "a:1")
	w.refused("images[0]: must be an image reference", `images[1]: "Not Valid" is not an image reference`, "images[3]: a:1 is listed twice",
		"images[4]: a:${nope}: ${nope} is no variable of the app", "images[5]: must be", "repin: must be a number")
}
