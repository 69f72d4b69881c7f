package rolling

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kuberuntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// shop is a site whose boxes are upgraded in an instant.
type shop struct {
	boxes  map[string]*Status
	here   string // the box that leads
	full   string // one without room for a program
	bad    string // a program that does not work
	deaf   string // one that does not reach the hub
	online atomic.Bool
	saves  int
	stages []string // which box was given a program
	begun  []string // which box has begun one
}

func newShop() *shop {
	s := &shop{boxes: map[string]*Status{}, here: "n1"}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.boxes[name] = &Status{Arch: runtime.GOARCH, Running: "v1", Healthy: true}
	}
	return s
}

// RoundTrip implements http.RoundTripper.
func (s *shop) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	name := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, Path), "/on/")
	if name == "" {
		name = s.here
	}
	box, sum := s.boxes[name], r.URL.Query().Get("sum")
	var answer any = box
	switch r.Method {
	case http.MethodPut:
		if name == s.full {
			http.Error(w, "there is no room", http.StatusConflict)
			return w.Result(), nil
		}
		s.stages = append(s.stages, name)
		box.Staged, box.StagedVersion = sum, "atoll "+sum+" (commit unknown)"
		answer = upgrade.Program{Sum: sum, Version: box.StagedVersion}
	case http.MethodPost:
		s.begun = append(s.begun, name)
		box.Record = upgrade.Record{State: upgrade.Done, From: box.Running, To: sum, Wish: r.URL.Query().Get("wish"), Began: time.Now()}
		if box.Kept = box.Running; sum == s.bad {
			box.State, box.Why, box.Kept = upgrade.Failed, "it was not healthy", ""
		} else {
			box.Running = sum
			s.online.Store(s.online.Load() && sum != s.deaf)
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
	return w.Result(), nil
}

// controller is that of a server that has just begun to lead.
func (s *shop) controller(t *testing.T, api *dynamicfake.FakeDynamicClient) *Controller {
	t.Helper()
	return &Controller{
		Shelf:    Shelf{Dir: t.TempDir()},
		Versions: api, API: fake.NewClientset(), Client: &http.Client{Transport: s}, Log: slog.New(slog.DiscardHandler),
		Online: s.online.Load,
		Save: func(context.Context) error {
			s.saves++
			return nil
		},
		Report: func(context.Context) (status.Report, error) {
			r := status.Report{Version: s.boxes[s.here].Running}
			for _, name := range slices.Sorted(maps.Keys(s.boxes)) {
				r.Servers = append(r.Servers, status.Server{Name: name, Box: name, Here: name == s.here})
			}
			return r, nil
		},
		Here: func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("program")), nil },
		Hub: func(string) (Source, bool) {
			return Source{Client: &http.Client{Transport: offline{}}, URL: "http://hub/"}, true
		},
	}
}

// offline is a hub that does not answer.
type offline struct{}

// RoundTrip implements http.RoundTripper.
func (offline) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("not connected")
}

// versionsAPI is one with a ClusterVersion.
func versionsAPI() *dynamicfake.FakeDynamicClient {
	return dynamicfake.NewSimpleDynamicClientWithCustomListKinds(kuberuntime.NewScheme(), map[schema.GroupVersionResource]string{versions: "ClusterVersionList"},
		&unstructured.Unstructured{Object: map[string]any{"apiVersion": "atoll.dev/v1", "kind": "ClusterVersion", "metadata": map[string]any{"name": VersionName}}})
}

// written is the status that people see.
func written(t *testing.T, api *dynamicfake.FakeDynamicClient) VersionStatus {
	t.Helper()
	o, err := api.Resource(versions).Get(t.Context(), VersionName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	v, err := versionFrom(o)
	if err != nil {
		t.Fatal(err)
	}
	return v.Status
}

func (s VersionStatus) says(is, text string) bool {
	c := meta.FindStatusCondition(s.Conditions, is)
	return c != nil && c.Status == metav1.ConditionTrue && strings.Contains(c.Message, text)
}

// wanted is a ClusterVersion that names one of the known programs.
func wanted(version string, generation int64, status VersionStatus) *ClusterVersion {
	v := &ClusterVersion{ObjectMeta: metav1.ObjectMeta{Name: VersionName, UID: "u", Generation: generation}, Status: status}
	v.Spec = VersionSpec{Version: version, Programs: map[string]Program{runtime.GOARCH: {SHA256: "file of " + version}}}
	v.learn(Unpacked{"file of " + version, version})
	return v
}

// What a file was wrongly said to unpack to is asked for again.
func TestWrongProgramIsForgotten(t *testing.T) {
	api := versionsAPI()
	c, v := newShop().controller(t, api), wanted("v1", 1, VersionStatus{})
	for _, known := range []int{1, 0} {
		v.Status.Programs = v.Status.Programs[:known]
		if err := c.write(t.Context(), v); err != nil || len(written(t, api).Programs) != known {
			t.Errorf("written: %+v, %v", written(t, api), err)
		}
	}
}

// The version that a site goes back to needs no hub, however many have failed since the site came to it.
func TestVersionToGoBackToStaysKnown(t *testing.T) {
	c, v := newShop().controller(t, versionsAPI()), wanted("v1", 1, VersionStatus{})
	for _, bad := range []string{"v2", "v3", "v4", "v5", "v6"} {
		v.learn(Unpacked{"file of " + bad, bad})
		if err := c.know(t.Context(), v, map[string]string{}); err != nil {
			t.Errorf("back from %s: %v", bad, err)
		}
	}
}

// The site is saved when its upgrade can begin, however long a server is off. That copy is not pushed out by others from the middle of the upgrade.
func TestSiteIsSavedOnceForAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, api := newShop(), versionsAPI()
		s.boxes["n3"].Healthy = false
		for range 3 {
			if again := s.controller(t, api).carryOut(t.Context(), wanted("v2", 1, written(t, api))); again != tryAgain {
				t.Errorf("with a server that is ill it is looked at again in %s", again)
			}
		}
		if s.saves != 0 || s.begun != nil {
			t.Errorf("saved %d times, begun on %v", s.saves, s.begun)
		}
		s.boxes["n3"].Healthy = true
		s.controller(t, api).carryOut(t.Context(), wanted("v2", 1, written(t, api)))
		s.boxes["n1"].Running = "v1" // as when another server goes on
		s.controller(t, api).carryOut(t.Context(), wanted("v2", 1, written(t, api)))
		if s.saves != 1 {
			t.Errorf("saved %d times for one upgrade", s.saves)
		}
		s.controller(t, api).carryOut(t.Context(), wanted("v1", 2, written(t, api)))
		if now := written(t, api); s.saves != 2 || !now.says(Ready, "nodes that run v1: 3") {
			t.Errorf("saved %d times after another upgrade: %+v", s.saves, now)
		}
	})
}

// While no server can begin, the copies of earlier upgrades are not pushed out by new ones.
func TestSiteIsNotSavedAtEachTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, api := newShop(), versionsAPI()
		s.full = "n2"
		for day := 1; day <= 2; day++ {
			for try := range 3 {
				s.online.Store(try == 1+day%2) // after the copy of that day
				if again := s.controller(t, api).carryOut(t.Context(), wanted("v2", 1, written(t, api))); again != tryAgain || !written(t, api).says(Reconciling, "there is no room") {
					t.Errorf("it is looked at again in %s: %+v", again, written(t, api))
				}
				time.Sleep(tryAgain)
			}
			if hub := written(t, api).Saved.Hub; hub != s.online.Load() {
				t.Errorf("on day %d it is noted that the hub answers: %v", day, hub)
			}
			if s.saves != day || s.begun != nil {
				t.Errorf("on day %d saved %d times, begun on %v", day, s.saves, s.begun)
			}
			time.Sleep(24 * time.Hour)
		}
	})
}

// A site that is restored from the copy made for an upgrade stays with the version that people have put back, until something else is wanted.
func TestRestoredFromBeforeAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, api := newShop(), versionsAPI()
		c := s.controller(t, api)
		var saved VersionStatus
		c.Save = func(context.Context) error {
			saved = written(t, api)
			return nil
		}
		c.carryOut(t.Context(), wanted("v2", 1, VersionStatus{}))
		for _, row := range []struct {
			runs       string
			generation int64
			is, text   string
			begun      string
		}{
			{"v1", 1, Stalled, "the site was restored from a snapshot that is older than this upgrade, and stays with v1", ""},
			{"v2", 1, Ready, "v2: 1", ""},
			{"v1", 2, Ready, "v2: 1", "new"},
		} {
			s, api := newShop(), versionsAPI()
			s.here, s.boxes = "new", map[string]*Status{"new": {Arch: runtime.GOARCH, Running: row.runs, Healthy: true}}
			now := saved
			if row.generation == 2 { // of which a server that has just started knows no others yet
				c := s.controller(t, api)
				c.Report = func(context.Context) (r status.Report, err error) { return r, nil }
				c.look(t.Context(), object(t, wanted("v2", row.generation, now)), nil)
				now = written(t, api)
			}
			for range 2 {
				s.controller(t, api).look(t.Context(), object(t, wanted("v2", row.generation, now)), nil)
				now = written(t, api)
				if begun := strings.Join(s.begun, " "); begun != row.begun || !now.says(row.is, row.text) {
					t.Errorf("with %s, generation %d: %q have begun another version: %+v", row.runs, row.generation, begun, now)
				}
			}
		}
	})
}

// A version with which the site does not reach its hub any more has failed, although all boxes are healthy. The way back needs no hub; nor does a site that had none.
func TestVersionLosesTheHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, api := newShop(), versionsAPI()
		s.online.Store(true)
		s.deaf = "v2"
		ctx, another := context.WithCancel(t.Context())
		done := make(chan time.Duration)
		go func() { done <- s.controller(t, api).carryOut(ctx, wanted("v2", 1, VersionStatus{})) }()
		time.Sleep(40 * time.Minute) // the hub was off for some time, and then the site waited for its next attempt
		if p := Problem(t.Context(), api); p == nil || p.Severity != status.Note {
			t.Errorf("the status page says %+v", p)
		}
		if now := written(t, api); !now.says(Reconciling, "the hub, which was connected before, does not answer yet") {
			t.Errorf("at first: %+v", now)
		}
		time.Sleep(10 * time.Minute)
		if now := written(t, api); !now.says(Stalled, "the hub was connected before the servers ran v2, and has not answered for 45m0s since") {
			t.Errorf("after a while: %+v", now)
		}
		if p := Problem(t.Context(), api); p == nil || p.Severity != status.Degraded {
			t.Errorf("the status page says %+v", p)
		}
		another()
		<-done
		for _, who := range []string{"one server", "the next one"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			if again := s.controller(t, api).carryOut(ctx, wanted("v1", 2, written(t, api))); again != joinedEvery || !written(t, api).says(Ready, "v1: 3") {
				t.Errorf("back without the hub, carried out by %s: %+v", who, written(t, api))
			}
			cancel()
		}
		if p := Problem(t.Context(), api); p != nil {
			t.Errorf("the status page says %+v", p)
		}

		s.online.Store(true)
		s.deaf = "v3"
		ctx, another = context.WithCancel(t.Context())
		go func() { done <- s.controller(t, api).carryOut(ctx, wanted("v3", 3, written(t, api))) }()
		time.Sleep(2 * hubWithin)
		another()
		<-done
		if now := written(t, api); !now.says(Stalled, "v3") {
			t.Errorf("with nothing to go back to: %+v", now)
		}
		go func() {
			done <- s.controller(t, api).look(t.Context(), object(t, wanted("v3", 3, written(t, api))), nil)
		}()
		time.Sleep(time.Minute)
		s.online.Store(true) // the line was cut
		if again := <-done; again != joinedEvery || !written(t, api).says(Ready, "v3: 3") {
			t.Errorf("when the hub answers again: %+v", written(t, api))
		}
	})
}

// A server that joins comes to the version of the others, by itself and once; unless people have put another version in place since.
func TestServerThatJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, api := newShop(), versionsAPI()
		s.controller(t, api).carryOut(t.Context(), wanted("v1", 1, VersionStatus{}))
		look := func(begun string) {
			t.Helper()
			s.begun = nil
			s.controller(t, api).look(t.Context(), object(t, wanted("v1", 1, written(t, api))), nil)
			if got := strings.Join(s.begun, " "); got != begun || !written(t, api).says(Ready, "v1: 3") {
				t.Errorf("%q have begun another version, want %q: %+v", got, begun, written(t, api))
			}
		}
		look("")
		delete(s.boxes, "n3")
		s.boxes["n4"] = &Status{Arch: runtime.GOARCH, Running: "v0", Healthy: true}
		look("n4")
		s.boxes["n4"].Running = "v2" // by hand
		look("")
		delete(s.boxes, "n2")
		s.boxes["n5"] = &Status{Arch: runtime.GOARCH, Running: "v2", Healthy: true}
		look("")
		if got := strings.Join(written(t, api).Servers, " "); got != "n1 n4 n5" {
			t.Errorf("known are %s", got)
		}
		restored := wanted("v1", 1, written(t, api))
		restored.Status.Servers = []string{"n6", "n7", "n8"} // of before the fire
		if err := s.controller(t, api).write(t.Context(), restored); err != nil {
			t.Fatal(err)
		}
		s.boxes = map[string]*Status{"n1": {Arch: runtime.GOARCH, Running: "v2", Healthy: true}}
		look("")
	})
}

// object is a ClusterVersion as it comes from the API.
func object(t *testing.T, v *ClusterVersion) *unstructured.Unstructured {
	t.Helper()
	o, err := kuberuntime.DefaultUnstructuredConverter.ToUnstructured(v)
	if err != nil {
		t.Fatal(err)
	}
	return &unstructured.Unstructured{Object: o}
}

// A site comes to the version that is wanted, without the hub where it knows the program. One that does not work is tried on one box, whoever leads, until something
// else is wanted; then the boxes that have left the version before go back to it by themselves.
func TestClusterVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop()
		v := &ClusterVersion{ObjectMeta: metav1.ObjectMeta{Name: VersionName, UID: "u", Generation: 1}}
		for _, known := range []string{"v1", "v2", "v3"} {
			v.learn(Unpacked{"file of " + known, known})
		}
		api := versionsAPI()
		want := func(version, is, text string, again time.Duration, stages, begun string) {
			t.Helper()
			v.Spec = VersionSpec{Version: version, Programs: map[string]Program{runtime.GOARCH: {SHA256: "file of " + version}}}
			s.stages, s.begun = nil, nil
			got := s.controller(t, api).carryOut(t.Context(), v)
			written := written(t, api)
			if !written.says(is, text) || written.ObservedGeneration != v.Generation || got != again {
				t.Errorf("%s: again in %s, %+v", version, got, written)
			}
			if a, b := strings.Join(s.stages, " "), strings.Join(s.begun, " "); a != stages || b != begun {
				t.Errorf("%s: %q were given a program, %q have begun it", version, a, b)
			}
		}
		want("v1", Ready, "nodes that run v1: 3", joinedEvery, "", "")
		v.Generation++
		want("v2", Ready, "nodes that run v2: 3", joinedEvery, "n1 n2 n3", "n2 n3 n1")
		v.Generation, s.bad = v.Generation+1, "v3"
		want("v3", Stalled, "upgrade n2: the new version does not work there, and the node is back on the one before: it was not healthy", 0, "n1 n2", "n2")
		want("v3", Stalled, "the new version does not work on n2", 0, "", "")
		v.Generation++
		want("v2", Ready, "nodes that run v2: 3", joinedEvery, "", "")
		v.Generation++
		want("v1", Ready, "nodes that run v1: 3", joinedEvery, "n2", "n2 n3 n1") // n2 has another one beside the program that runs: the one that failed
		v.Generation++
		s.boxes["n1"].Running, s.boxes["n1"].Kept = "v2", ""
		v.learn(Unpacked{"file of v5", "v2"})
		want("v5", Stalled, "the binary is v2, not v5", 0, "", "")
		v.Generation++
		want("v4", Reconciling, "not connected", tryAgain, "", "")
	})
}
