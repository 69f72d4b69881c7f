package agent_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// situation is a step between two releases of one app. testdata/situations/README.md explains the keys.
type situation struct {
	Name, About, Source    string
	App, Guards            map[string]any
	From, To               []wire.Manifest
	Before, Between, After []outsideStep
	State                  wire.State
	Says                   string
	Stays, Recreated       []string
	Want, Always, Back     []objectCheck
	Runs                   map[string]int
	Deadline               metav1.Duration
	OneWay                 bool
}

const (
	situationPrefix = "sit-"
	// refusedByHub is the state of a situation whose second release reaches no site.
	refusedByHub wire.State = "refused"
)

// TestSituations plays what Flux, Argo CD, Fleet and Helm have met, through the hub's renderer and a real API server.
func TestSituations(t *testing.T) {
	controllers := startFakeControllers(t, useAPI(t))
	var playing errgroup.Group
	playing.SetLimit(4) // they mostly wait
	for _, file := range checktest.Must(filepath.Glob("testdata/situations/*.yaml")) {
		var all []situation
		merged := checktest.Must(yaml.YAMLToJSON(checktest.Must(os.ReadFile(file)))) // the strict parser refuses merge keys
		checktest.NoError(t, yaml.UnmarshalStrict(merged, &all))
		for i, written := range all {
			playing.Go(func() error {
				t.Run(written.Name, func(t *testing.T) {
					if i%6 != 0 { // a sample of each file
						slowtest.Skip(t)
					}
					openPlay(t, written, controllers).run()
				})
				return nil
			})
		}
	}
	checktest.NoError(t, playing.Wait())
}

// play is a shop in one situation.
type play struct {
	*shop
	situation
	controllers *fakeControllers
	wire        *cuttableWire
	releases    int
	before      render.Index
}

func openPlay(t *testing.T, written situation, controllers *fakeControllers) *play {
	hub := agenttest.Start(t)
	p := &play{shop: openShopAt(t, 0, hub, hub.Roots), controllers: controllers, wire: &cuttableWire{}}
	p.name = situationPrefix + written.Name
	p.token = hub.Token(t, p.name)
	text := strings.ReplaceAll(string(checktest.Must(yaml.Marshal(written))), "NS", p.name)
	checktest.NoError(t, yaml.Unmarshal([]byte(text), &p.situation))
	if written.To == nil {
		p.To = p.From
	}
	p.State = cmp.Or(p.State, wire.StateHealthy)

	api := *p.api
	api.config = rest.CopyConfig(api.config)
	api.config.Wrap(p.wire.wrap)
	p.api = &api
	t.Cleanup(p.removeAll) // after the agent has stopped
	p.create(agenttest.Namespace(p.name))
	p.serviceAccount()
	p.boxes = []*box{{dir: t.TempDir()}}
	p.boxes[0].leads.Store(1)
	p.start(p.boxes[0], 0)
	return p
}

func (p *play) run() {
	p.t.Log(p.About, p.Source)
	p.do(p.Before)
	p.await(p.release(p.render(p.From, false)), wire.StateHealthy, "")
	p.do(p.Between)
	if p.State == refusedByHub {
		_, err := p.tryRender(p.To, true)
		if err == nil || !strings.Contains(err.Error(), p.Says) {
			p.t.Errorf("the hub says %v, want a refusal with %q", err, p.Says)
		}
		return
	}

	// What others do afterwards cannot be done twice, so such a situation gets its restart on the only way forwards.
	repeatable := p.State == wire.StateHealthy && len(p.After) == 0 && !p.OneWay
	uids := p.uids()
	stopWatching := p.watchAlways()
	d := p.forwards(map[bool]int64{false: 2}[repeatable])
	stopWatching()
	if p.State != wire.StateHealthy {
		if p.State == wire.StateRolledBack {
			p.wantRelease(p.From, p.To, uids)
		}
		p.check(p.Want)
		p.wantRuns()
		return
	}
	p.wantRelease(p.To, p.From, uids)
	p.check(p.Want)
	p.wantRuns()
	if p.OneWay {
		return
	}

	p.t.Log("rollback")
	uids = p.uids()
	p.patch(p.marker(), "test", `{metadata: {annotations: {broken: "yes"}}}`)
	p.await(d, wire.StateRolledBack, "")
	p.wantRelease(p.From, p.To, uids)
	p.check(p.Back)
	if !repeatable {
		return
	}

	p.t.Log("forwards again, with a restart halfway")
	p.patch(p.marker(), "test", `{metadata: {annotations: {broken: null}}}`)
	uids, p.Says = p.uids(), ""
	p.forwards(3) // the app's namespace and two objects
	p.wantRelease(p.To, p.From, uids)

	p.t.Log("the same objects once more")
	versions := p.versions()
	p.await(p.release(p.render(p.To, true)), wire.StateHealthy, "")
	if now := p.versions(); !maps.Equal(now, versions) {
		p.t.Errorf("unchanged objects were written: %v, then %v", versions, now)
	}
}

// forwards releases the second set of objects, and restarts the agent after that many writes, unless cutAfter is 0.
func (p *play) forwards(cutAfter int64) wire.Desired {
	b := p.render(p.To, true)
	if cutAfter > 0 {
		p.boxes[0].wrote.Store(wroteFunc(func(_ context.Context, _, key string) error {
			if key == "trial/"+p.name { // the release begins
				p.wire.cutAt.CompareAndSwap(0, p.wire.writes.Load()+cutAfter)
			}
			return nil
		}))
	}
	d := p.release(b)
	if cutAfter > 0 {
		p.awaitAttempt(d)
		p.boxes[0].stop()
		p.t.Log("restart; the agent was cut off in its writes:", p.wire.isCut())
		p.boxes[0].wrote.Store(wroteFunc(nil))
		p.wire.cutAt.Store(0)
		p.start(p.boxes[0], 0)
	}
	if len(p.After) > 0 {
		p.awaitAttempt(d)
		p.do(p.After)
	}
	p.await(d, p.State, p.Says)
	if p.State == wire.StateProgressing {
		time.Sleep(time.Second) // twice as long as a release needs to pass
		p.await(d, p.State, p.Says)
	}
	return d
}

// awaitAttempt returns when the site has tried to apply a release, or has reached the cut on the way.
func (p *play) awaitAttempt(d wire.Desired) {
	p.eventually("an attempt at the release", func() bool {
		st, _ := p.hub.State(p.name, p.name)
		return p.wire.isCut() || (st.Wanted == d.Apps[0].Bundle && st.State != wire.StatePending)
	})
}

func (p *play) await(d wire.Desired, state wire.State, says string) {
	p.t.Helper()
	p.eventually(fmt.Sprintf("%s with %q", state, says), func() bool {
		st, _ := p.hub.State(p.name, p.name)
		if st.Wanted != d.Apps[0].Bundle {
			return false
		}
		if st.State == wire.StateRolledBack && state != st.State {
			p.t.Fatalf("want %s, but: %s", state, st.Text)
		}
		return st.State == state && strings.Contains(st.Text, says)
	})
}

// marker makes each release differ, and carries the annotation by which the test fails a release.
func (p *play) marker() wire.Manifest {
	return agenttest.ConfigMap(p.name, "marker", map[string]any{"release": fmt.Sprint(p.releases)})
}

func (p *play) render(objects []wire.Manifest, second bool) wire.Bundle {
	p.t.Helper()
	b, err := p.tryRender(objects, second)
	if err != nil {
		p.t.Fatalf("the hub refuses: %v", err)
	}
	return b
}

func (p *play) tryRender(objects []wire.Manifest, second bool) (wire.Bundle, error) {
	p.releases++
	guards := map[string]any{"maxDeletePercent": 100}
	maps.Copy(guards, p.Guards)
	app := map[string]any{"namespace": p.name, "path": "chart", "guards": guards}
	maps.Copy(app, p.App)
	for _, step := range p.Before {
		if kind, _, _ := unstructured.NestedString(step.Create, "spec", "names", "kind"); kind != "" {
			app["apiVersions"] = []string{p.name + ".example/v1/" + kind}
		}
	}
	files := fstest.MapFS{
		"fleet.yaml":                 {Data: []byte("fleet: 1")},
		p.name + "/app.yaml":         {Data: checktest.Must(yaml.Marshal(app))},
		p.name + "/chart/Chart.yaml": {Data: []byte("apiVersion: v2\nname: shop\nversion: 1.0.0")},
	}
	// Only an app with a workload is watched once it is healthy, and so can still be made to roll back.
	for i, o := range append(slices.Clone(objects), p.marker(), p.workload("Deployment", "marker", "", "")) {
		files[fmt.Sprintf("%s/chart/templates/%02d.yaml", p.name, i)] = &fstest.MapFile{Data: checktest.Must(yaml.Marshal(o))}
	}
	before, deadline := p.before, cmp.Or(p.Deadline.Duration, 2*time.Minute)
	if second && p.State == wire.StateRolledBack { // the site has to cope, also where the hub would have foreseen it
		before, deadline = render.Index{}, cmp.Or(p.Deadline.Duration, 5*time.Second)
	}
	_, result, findings := (&render.Renderer{}).Check(p.t.Context(), files, []render.Site{{Name: p.name}}, before)
	if len(findings) > 0 {
		return wire.Bundle{}, fmt.Errorf("%v", findings)
	}
	p.before = result.Index()
	b := checktest.Must(wire.DecodeBundle(result.Bundles[result.Variants[0].Digest]))
	b.Progress.Deadline = deadline
	if second {
		const broken = `has(object.metadata.annotations) && "broken" in object.metadata.annotations`
		b.Health = append(b.Health, wire.HealthRule{Name: "marker", CEL: &wire.CELRule{
			APIVersion: "v1", Kind: "ConfigMap", Namespace: p.name, Name: "marker", Healthy: "!(" + broken + ")", Failed: broken,
		}})
	}
	return *b, nil
}

func (p *play) wantRuns() {
	for job, want := range p.Runs {
		p.eventually("the Job "+job+" runs", func() bool { return p.controllers.runs(p.name, job) >= want })
		if got := p.controllers.runs(p.name, job); got != want {
			p.t.Errorf("the Job %s has run %d times, want %d", job, got, want)
		}
	}
}

// cuttableWire counts the agent's writes to the API server, and from a given count on lets none through.
type cuttableWire struct{ writes, cutAt atomic.Int64 }

func (w *cuttableWire) isCut() bool {
	at := w.cutAt.Load()
	return at > 0 && w.writes.Load() >= at
}

func (w *cuttableWire) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodGet || r.URL.Query().Has("dryRun") {
			return next.RoundTrip(r)
		}
		if w.isCut() { // like a process that has died, the agent learns of no error
			select {
			case <-r.Context().Done():
			case <-time.After(10 * time.Second): // some requests cannot be cancelled
			}
			return nil, errors.New("the agent has ended")
		}
		defer w.writes.Add(1)
		return next.RoundTrip(r)
	})
}
