package agent_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func bundle(app string, objects ...map[string]any) wire.Bundle {
	return wire.Bundle{App: app, Objects: objects}
}

func (s *shop) configMap(namespace, name string) *corev1.ConfigMap {
	cm, err := s.api.kube.CoreV1().ConfigMaps(namespace).Get(s.t.Context(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return cm
}

func TestFromPushToObjects(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	b := bundle("pos", agenttest.ConfigMap(ns, "till", map[string]any{"site": "${name}", "note": "$${literal} of ${name}"}), agenttest.Namespace(ns))
	b.Variables = map[string]wire.Variable{"name": {Type: wire.TypeString, Required: true}}
	s.applied(s.hub.Push(t, s.name, map[string]any{"name": "Store 1"}, b))
	cm := s.configMap(ns, "till")
	if cm.Data["site"] != "Store 1" || cm.Data["note"] != "${literal} of Store 1" || cm.Labels["fleet.atoll.dev/app"] != "pos" {
		t.Errorf("applied as %v %v", cm.Data, cm.Labels)
	}
	// The next release changes one object, adds one, and drops one.
	s.applied(s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", map[string]any{"a": "1"}), agenttest.ConfigMap(ns, "drawer", nil))))
	if cm := s.configMap(ns, "till"); len(cm.Data) != 1 || cm.Data["a"] != "1" {
		t.Errorf("till: %v", cm.Data)
	}
	s.applied(s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", nil))))
	s.eventually("the object that left is gone", func() bool { return s.configMap(ns, "drawer") == nil })
	// Reports come when something changes, and only then.
	before := s.hub.Reports()
	<-time.After(3 * time.Second)
	if after := s.hub.Reports(); after != before {
		t.Errorf("%d reports of a site on which nothing happens", after-before)
	}
}

func TestDriftIsPutRight(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	s.applied(s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", map[string]any{"a": "1"}))))
	maps := s.api.kube.CoreV1().ConfigMaps(ns)
	cm := s.configMap(ns, "till")
	cm.Data["a"], cm.Data["theirs"] = "changed by hand", "stays: nobody wants anything of it"
	if _, err := maps.Update(t.Context(), cm, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.eventually("changed back", func() bool { cm := s.configMap(ns, "till"); return cm.Data["a"] == "1" && cm.Data["theirs"] != "" })
	if err := maps.Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.eventually("made again", func() bool { return s.configMap(ns, "till") != nil })
	cm = s.configMap(ns, "till")
	delete(cm.Labels, "fleet.atoll.dev/app")
	if _, err := maps.Update(t.Context(), cm, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.eventually("label is back", func() bool { return s.configMap(ns, "till").Labels["fleet.atoll.dev/app"] == "pos" })
}

func TestOneBadAppDoesNotStopTheOthers(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	wrong := agenttest.ConfigMap(ns, "bad", nil)
	wrong["data"] = []any{"not a map"}
	unknown := map[string]any{"apiVersion": "nobody.example/v1", "kind": "Thing", "metadata": map[string]any{"name": "x", "namespace": ns}}
	first := agenttest.ConfigMap(ns, "of-the-bad-one", nil)
	needs := bundle("needs", agenttest.ConfigMap(ns, "later", nil))
	needs.DependsOn = []string{"invalid"}
	missing := bundle("missing", agenttest.ConfigMap(ns, "x", map[string]any{"a": "${who}"}))
	s.hub.Push(t, s.name, nil, bundle("invalid", first, wrong), bundle("unknown", unknown), needs, missing, bundle("good", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "ok", nil)))
	s.await("good", wire.StateHealthy)
	// The first attempt may have come before the other app made the namespace.
	s.eventually("the invalid object is named", func() bool { st, _ := s.hub.State(s.name, "invalid"); return strings.Contains(st.Text, "/bad") })
	for app, want := range map[string]string{"invalid": "ConfigMap/" + ns + "/bad", "unknown": "Thing", "missing": "who"} {
		if st := s.await(app, wire.StateFailed); !strings.Contains(st.Text, want) || strings.Contains(st.Text, "\n") {
			t.Errorf("%s says %q", app, st.Text)
		}
	}
	if st := s.await("needs", wire.StateWaiting); !strings.Contains(st.Text, "invalid") {
		t.Errorf("needs says %q", st.Text)
	}
	if s.configMap(ns, "of-the-bad-one") != nil {
		t.Error("an app was applied in part")
	}
	// Mended, both go on.
	s.applied(s.hub.Push(t, s.name, nil, bundle("good", agenttest.Namespace(ns)), bundle("invalid", first), needs))
	s.eventually("apps that are no longer wanted are gone for the hub", func() bool { _, has := s.hub.State(s.name, "unknown"); return !has })
}

// What the hub says is not for this site changes nothing of the app, and nothing of others.
func TestAnAppThatIsNotForThisSite(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	release := func(version string) wire.Desired {
		return s.hub.Push(t, s.name, nil, bundle("pos", agenttest.ConfigMap(ns, "till", map[string]any{"a": version})),
			bundle("other", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "other", map[string]any{"a": version})))
	}
	s.applied(release("1"))
	s.hub.Refuse("pos", "the site has no value for shopName: add it")
	release("2")
	if st := s.await("pos", wire.StateFailed); st.Text != "the site has no value for shopName: add it" {
		t.Errorf("says %q", st.Text)
	}
	s.eventually("the other app is changed", func() bool { return s.configMap(ns, "other").Data["a"] == "2" })
	if cm := s.configMap(ns, "till"); cm == nil || cm.Data["a"] != "1" {
		t.Errorf("the app was changed: %v", cm)
	}
	s.hub.Refuse("pos", "")
	s.applied(release("2"))
	if cm := s.configMap(ns, "till"); cm.Data["a"] != "2" {
		t.Errorf("the app is not what is wanted: %v", cm.Data)
	}
}

func TestDefinitionsBeforeTheirObjects(t *testing.T) {
	s := openShop(t, 1)
	group := s.name + ".example"
	crd := map[string]any{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": map[string]any{"name": "tills." + group},
		"spec": map[string]any{"group": group, "scope": "Namespaced", "names": map[string]any{"plural": "tills", "kind": "Till"},
			"versions": []any{map[string]any{"name": "v1", "served": true, "storage": true, "subresources": map[string]any{"status": map[string]any{}},
				"schema": map[string]any{"openAPIV3Schema": map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}}}}
	till := map[string]any{"apiVersion": group + "/v1", "kind": "Till", "metadata": map[string]any{"name": "one", "namespace": s.name}, "spec": map[string]any{"drawers": json.Number("3")}}
	b := bundle("tills", till, crd, agenttest.Namespace(s.name))
	b.Health = []wire.HealthRule{{Name: "open", CEL: &wire.CELRule{APIVersion: group + "/v1", Kind: "Till", Namespace: s.name, Name: "one",
		Healthy: `object.status.open == true`, Failed: `object.status.broken == true`}}}
	d := s.hub.Push(t, s.name, nil, b)
	if st := s.await("tills", wire.StateProgressing); !strings.Contains(st.Text, "rule open") {
		t.Errorf("says %q", st.Text)
	}
	tills := s.api.dynamic.Resource(schema.GroupVersionResource{Group: group, Version: "v1", Resource: "tills"}).Namespace(s.name)
	set := func(status string) {
		t.Helper()
		if _, err := tills.Patch(t.Context(), "one", "application/merge-patch+json", []byte(`{"status":`+status+`}`), metav1.PatchOptions{}, "status"); err != nil {
			t.Fatal(err)
		}
	}
	set(`{"open":true}`)
	s.applied(d)
	set(`{"open":true,"broken":true}`)
	s.await("tills", wire.StateDegraded)
	set(`{"open":true,"broken":false}`)
	s.await("tills", wire.StateHealthy)
	// The app goes; its definition, and so its objects' kind, stays.
	s.hub.Push(t, s.name, nil)
	s.eventually("gone", func() bool { _, has := s.hub.State(s.name, "tills"); return !has })
	if _, err := tills.Get(t.Context(), "one", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the object: %v", err)
	}
	if _, err := tills.List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Errorf("the definition was deleted: %v", err)
	}
}

func TestGuards(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	var all []map[string]any
	for i := range 10 {
		all = append(all, agenttest.ConfigMap(ns, fmt.Sprint("c", i), nil))
	}
	s.applied(s.hub.Push(t, s.name, nil, bundle("a", append(all, agenttest.Namespace(ns))...)))
	s.hub.Push(t, s.name, nil, bundle("a", all[:2]...))
	if st := s.await("a", wire.StateHeld); !strings.Contains(st.Text, "8 of 11") {
		t.Errorf("says %q", st.Text)
	}
	if s.configMap(ns, "c9") == nil {
		t.Error("deleted in spite of the guard")
	}
	// It works, so others that need it go on; but not before it does.
	held, needs := bundle("a", agenttest.ConfigMap(ns, "c0", map[string]any{"ok": "no"})), bundle("needs", agenttest.ConfigMap(ns, "needs", nil))
	held.Health = []wire.HealthRule{{Name: "ok", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: ns, Name: "c0", Healthy: `object.data.ok == "yes"`}}}
	needs.DependsOn = []string{"a"}
	s.hub.Push(t, s.name, nil, held, needs)
	if st := s.await("a", wire.StateProgressing); !strings.Contains(st.Text, "rule ok") {
		t.Errorf("held and not well, it says %q", st.Text)
	}
	held.Objects = []map[string]any{agenttest.ConfigMap(ns, "c0", map[string]any{"ok": "yes"})}
	s.hub.Push(t, s.name, nil, held, needs)
	s.await("a", wire.StateHeld)
	s.await("needs", wire.StateHealthy)
	b := bundle("a", all[:2]...)
	b.Guards.MaxDeletePercent = 100
	s.applied(s.hub.Push(t, s.name, nil, b))
	s.eventually("deleted, as allowed", func() bool { return s.configMap(ns, "c9") == nil })
	if st := s.await("a", wire.StateHealthy); !strings.Contains(st.Text, "kept") || !strings.Contains(st.Text, "Namespace/"+ns) {
		t.Errorf("says %q", st.Text)
	}
	if _, err := s.api.kube.CoreV1().Namespaces().Get(t.Context(), ns, metav1.GetOptions{}); err != nil {
		t.Errorf("the namespace: %v", err)
	}
	// An object that another app has taken over is not deleted with the first.
	s.applied(s.hub.Push(t, s.name, nil, b, bundle("b", all[2])))
	was := s.configMap(ns, "c0").UID
	s.applied(s.hub.Push(t, s.name, nil, bundle("b", all[0], all[2])))
	s.eventually("a is gone", func() bool { _, has := s.hub.State(s.name, "a"); return !has && s.configMap(ns, "c1") == nil })
	s.eventually("c0 belongs to b", func() bool { cm := s.configMap(ns, "c0"); return cm != nil && cm.Labels["fleet.atoll.dev/app"] == "b" })
	if s.configMap(ns, "c0").UID != was {
		t.Error("c0 was deleted on the way")
	}
}

func TestHalfAReleaseChangesNothing(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	s.applied(s.hub.Push(t, s.name, nil, bundle("a", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "old", nil))))
	small := bundle("a", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "new", nil))
	_, whole, err := small.Encode()
	if err != nil {
		t.Fatal(err)
	}
	var resumed atomic.Int32
	var mended atomic.Bool
	s.hub.CutBlobs(func(r *http.Request) bool {
		if r.Header.Get("Range") != "" {
			resumed.Add(1)
		}
		return mended.Load() || r.URL.Path == wire.PathBlobs+string(whole)
	})
	noise := map[string]any{}
	for i := range 200 {
		noise[fmt.Sprint("k", i)] = string(wire.DigestOf([]byte(fmt.Sprint(i)))) // which does not compress well
	}
	d := s.hub.Push(t, s.name, nil, small, bundle("b", agenttest.ConfigMap(ns, "noise", noise)))
	s.eventually("it goes on twice where it was cut", func() bool { return resumed.Load() >= 2 })
	if s.configMap(ns, "new") != nil || s.configMap(ns, "old") == nil {
		t.Error("the app that has arrived was applied without the other")
	}
	mended.Store(true)
	s.applied(d)
	if s.configMap(ns, "new") == nil || s.configMap(ns, "noise") == nil {
		t.Error("not applied")
	}
}

func TestThreeServersPowerCutAndNoHub(t *testing.T) {
	s := openShop(t, 3)
	ns := s.name
	d := s.hub.Push(t, s.name, nil, bundle("a", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", map[string]any{"a": "1"})))
	s.applied(d)
	s.eventually("the release is on every server's disk", func() bool {
		for _, b := range s.boxes {
			if b.Status().Generation != d.Generation {
				return false
			}
		}
		return true
	})
	for _, b := range s.boxes {
		b.stop()
	}
	s.hub.Stop()
	// While all is dark the cluster forgets everything of the app, and the datastore what was accepted.
	if err := s.api.kube.CoreV1().ConfigMaps(ns).Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"accepted", "blob/", "piece/"} {
		keys, err := s.api.etcd.Get(t.Context(), s.prefix+"/"+key, prefixed()...)
		if err != nil || len(keys.Kvs) == 0 {
			t.Fatalf("%s: %v", key, err)
		}
		for _, kv := range keys.Kvs {
			if _, err := s.api.etcd.Delete(t.Context(), string(kv.Key)); err != nil {
				t.Fatal(err)
			}
		}
	}
	last := s.boxes[2]
	last.leads.Store(1) // terms are counted anew in a datastore that was restored
	s.start(last, 2)
	s.eventually("another server does it from its own disk", func() bool { return s.configMap(ns, "till") != nil })
}

func TestALeaderOfAnOlderTermStops(t *testing.T) {
	s := openShop(t, 2)
	ns := s.name
	s.applied(s.hub.Push(t, s.name, nil, bundle("a", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", map[string]any{"a": "1"}))))
	s.boxes[1].leads.Store(7) // both believe that they lead
	s.eventually("the newer one speaks for the site", func() bool {
		list := s.hub.Listener.Sessions()
		return len(list) == 1 && list[0].Hello.Node == "n1" && list[0].Hello.Epoch == 2
	})
	s.applied(s.hub.Push(t, s.name, nil, bundle("a", agenttest.Namespace(ns), agenttest.ConfigMap(ns, "till", map[string]any{"a": "2"}))))
	for range 20 { // and they do not quarrel about it, nor tell the hub in between that the app is gone
		if st, has := s.hub.State(s.name, "a"); !has || st.State != wire.StateHealthy {
			t.Fatalf("the hub knows %+v", st)
		}
		if cm := s.configMap(ns, "till"); cm == nil || cm.Data["a"] != "2" {
			t.Fatalf("the older one has undone the newer release: %v", cm)
		}
		<-time.After(50 * time.Millisecond)
	}
}

func TestQuotaOfTheSite(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	quota := map[string]any{"apiVersion": "v1", "kind": "ResourceQuota", "metadata": map[string]any{"name": "q", "namespace": ns},
		"spec": map[string]any{"hard": map[string]any{"count/configmaps": "2"}}}
	s.applied(s.hub.Push(t, s.name, nil, bundle("limits", agenttest.Namespace(ns), quota)))
	s.eventually("the quota counts", func() bool {
		q, err := s.api.kube.CoreV1().ResourceQuotas(ns).Get(t.Context(), "q", metav1.GetOptions{})
		return err == nil && len(q.Status.Hard) > 0
	})
	many := bundle("many", agenttest.ConfigMap(ns, "1", nil), agenttest.ConfigMap(ns, "2", nil), agenttest.ConfigMap(ns, "3", nil), agenttest.ConfigMap(ns, "4", nil))
	s.hub.Push(t, s.name, nil, bundle("limits", agenttest.Namespace(ns), quota), many)
	if st := s.await("many", wire.StateFailed); !strings.Contains(st.Text, "exceeded quota") {
		t.Errorf("says %q", st.Text)
	}
	s.await("limits", wire.StateHealthy)
}

func TestTenThousandObjects(t *testing.T) {
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("takes a minute or two: ATOLL_SOAK=1")
	}
	s := openShop(t, 1)
	ns := s.name
	objects := []map[string]any{agenttest.Namespace(ns)}
	for i := range 10_000 {
		objects = append(objects, agenttest.ConfigMap(ns, fmt.Sprintf("c%05d", i), map[string]any{"n": fmt.Sprint(i)}))
	}
	began := time.Now()
	d := s.hub.Push(t, s.name, nil, bundle("many", objects...))
	for end := time.Now().Add(10 * time.Minute); ; {
		if st, _ := s.hub.State(s.name, "many"); st.State == wire.StateHealthy && st.Objects == len(objects) {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("not applied: %s", s.hub.Describe(s.name))
		}
		<-time.After(100 * time.Millisecond)
	}
	t.Logf("%d objects, bundle of %d bytes: %s", len(objects), d.Apps[0].Size, time.Since(began))
	began = time.Now()
	objects[5000]["data"] = map[string]any{"n": "changed"}
	s.hub.Push(t, s.name, nil, bundle("many", objects...))
	for cm := s.configMap(ns, "c04999"); cm.Data["n"] != "changed"; cm = s.configMap(ns, "c04999") {
		if time.Since(began) > 5*time.Minute {
			t.Fatal("the change is not applied")
		}
		<-time.After(100 * time.Millisecond)
	}
	t.Logf("one of them changed: %s", time.Since(began))
}
