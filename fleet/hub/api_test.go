package hub_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

var sitesResource = api.InventoryVersion.WithResource("sites")

func site(name string, labels map[string]any, spec map[string]any) *unstructured.Unstructured {
	if spec == nil {
		spec = map[string]any{}
	}
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": api.InventoryVersion.String(), "kind": "Site", "metadata": map[string]any{"name": name, "labels": labels}, "spec": spec,
	}}
}

func TestSitesLikeAnyOtherKind(t *testing.T) {
	ctx := t.Context()
	client := shared.objects.Resource(sitesResource)
	list, err := client.List(ctx, metav1.ListOptions{LabelSelector: "test=kind"})
	if err != nil {
		t.Fatal(err)
	}
	w, err := client.Watch(ctx, metav1.ListOptions{LabelSelector: "test=kind", ResourceVersion: list.GetResourceVersion()})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	assigned := map[string]string{}
	var expect func(kind watch.EventType, name string) *unstructured.Unstructured
	expect = func(kind watch.EventType, name string) *unstructured.Unstructured {
		t.Helper()
		select {
		case e := <-w.ResultChan():
			o, ok := e.Object.(*unstructured.Unstructured)
			if ok && e.Type == watch.Modified {
				desired, _, _ := unstructured.NestedString(o.Object, "status", "desired")
				if desired != assigned[o.GetName()] { // the hub assigns the release of earlier tests whenever it gets to that
					assigned[o.GetName()] = desired
					return expect(kind, name)
				}
			}
			if !ok || e.Type != kind || o.GetName() != name {
				t.Fatalf("got %s %v, want %s of %s", e.Type, e.Object, kind, name)
			}
			return o
		case <-time.After(30 * time.Second):
			t.Fatalf("no event; want %s of %s", kind, name)
		}
		panic("unreachable")
	}
	label := map[string]any{"test": "kind"}
	for _, name := range []string{"kind-a", "kind-b", "kind-c"} {
		if _, err := client.Create(ctx, site(name, label, nil), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		expect(watch.Added, name)
	}
	// Pages.
	var got []string
	for o := (metav1.ListOptions{LabelSelector: "test=kind", Limit: 2}); ; {
		page, err := client.List(ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		for i := range page.Items {
			got = append(got, page.Items[i].GetName())
		}
		if o.Continue = page.GetContinue(); o.Continue == "" {
			break
		}
	}
	if strings.Join(got, " ") != "kind-a kind-b kind-c" {
		t.Errorf("pages: %v", got)
	}
	// Patches: merge, JSON, server-side apply by two managers.
	for _, patch := range []struct {
		kind types.PatchType
		body string
	}{
		{types.MergePatchType, `{"spec":{"variables":{"tills":4}}}`},
		{types.JSONPatchType, `[{"op":"add","path":"/spec/timeZone","value":"Europe/Berlin"}]`},
	} {
		if _, err := client.Patch(ctx, "kind-a", patch.kind, []byte(patch.body), metav1.PatchOptions{}); err != nil {
			t.Fatalf("%s: %v", patch.kind, err)
		}
		expect(watch.Modified, "kind-a")
	}
	if _, err := client.Apply(ctx, "kind-a", site("kind-a", label, map[string]any{"timeZone": "UTC"}), metav1.ApplyOptions{FieldManager: "other"}); !apierrors.IsConflict(err) {
		t.Errorf("apply over another manager's field: %v", err)
	}
	one, err := client.Get(ctx, "kind-a", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if zone, _, _ := unstructured.NestedString(one.Object, "spec", "timeZone"); zone != "Europe/Berlin" || one.GetGeneration() != 3 {
		t.Errorf("after the patches: %v", one.Object)
	}
	// An update of an old version is refused, and a wrong one says all that is wrong.
	stale := one.DeepCopy()
	stale.SetResourceVersion("1")
	if _, err := client.Update(ctx, stale, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Errorf("update of an old version: %v", err)
	}
	_, err = client.Patch(ctx, "kind-a", types.MergePatchType, []byte(`{"spec":{"timeZone":"Mars/Base","variables":{"a b":1}}}`), metav1.PatchOptions{})
	if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "spec.timeZone") || !strings.Contains(err.Error(), "spec.variables") {
		t.Errorf("a wrong site: %v", err)
	}
	// The status is the hub's: who writes the site does not touch it, and the other way round.
	if _, err := client.Patch(ctx, "kind-a", types.MergePatchType, []byte(`{"status":{"phase":"Connected"},"spec":{"pin":"r-1"}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	if phase, _, _ := unstructured.NestedString(expect(watch.Modified, "kind-a").Object, "status", "phase"); phase != "Pending" {
		t.Errorf("the phase is %q", phase)
	}
	// A label that no longer matches is a deletion for this watch; a real deletion too.
	if _, err := client.Patch(ctx, "kind-b", types.MergePatchType, []byte(`{"metadata":{"labels":{"test":"other"}}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(watch.Deleted, "kind-b")
	// A finalizer keeps it until it is taken away.
	if _, err := client.Patch(ctx, "kind-c", types.MergePatchType, []byte(`{"metadata":{"finalizers":["test.atoll.dev/keep"]}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(watch.Modified, "kind-c")
	if err := client.Delete(ctx, "kind-c", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if o := expect(watch.Modified, "kind-c"); o.GetDeletionTimestamp() == nil {
		t.Error("no deletion timestamp")
	}
	if _, err := client.Patch(ctx, "kind-c", types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(watch.Deleted, "kind-c")
	if err := client.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: "test in (kind,other)"}); err != nil {
		t.Fatal(err)
	}
	expect(watch.Deleted, "kind-a")
	if rest, err := client.List(ctx, metav1.ListOptions{LabelSelector: "test"}); err != nil || len(rest.Items) != 0 {
		t.Errorf("left: %d, %v", len(rest.Items), err)
	}
}

// The kinds from the datastore keep their rules.
func TestKindsHaveRules(t *testing.T) {
	ctx := t.Context()
	for _, row := range []struct {
		name, kind, resource string
		spec                 map[string]any
		want                 string
	}{
		{"archive", "Source", "sources", map[string]any{"type": "Archive", "url": "https://x"}, "an archive needs a checksum"},
		{"pulled", "Source", "sources", map[string]any{"type": "Git"}, "a source that is pulled needs a url"},
		{"interval", "Source", "sources", map[string]any{"type": "Git", "url": "https://x", "interval": "daily"}, "an interval is a time"},
		{"operator", "Cohort", "cohorts", map[string]any{"selector": map[string]any{"matchExpressions": []any{map[string]any{"key": "a", "operator": "In"}}}}, "In or NotIn with values"},
		{"label", "Cohort", "cohorts", map[string]any{"selector": map[string]any{"matchLabels": map[string]any{"a b": "c"}}}, "spec.selector.matchLabels"},
		{"deadline", "Rollout", "rollouts", map[string]any{"release": "r", "progressDeadline": "soon"}, `invalid duration "soon"`},
		{"wave", "Rollout", "rollouts", map[string]any{"release": "r", "waves": []any{map[string]any{"count": int64(1), "percent": int64(3)}}}, "a wave has a count or a percentage"},
	} {
		o := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": api.GroupVersion.String(), "kind": row.kind, "metadata": map[string]any{"name": "rule-" + row.name}, "spec": row.spec,
		}}
		_, err := shared.objects.Resource(api.GroupVersion.WithResource(row.resource)).Create(ctx, o, metav1.CreateOptions{})
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

// Without its controllers the API would keep namespaces and owned objects for ever.
func TestControllersRun(t *testing.T) {
	ctx := t.Context()
	if _, err := shared.kube.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "short-lived"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "default service account", func() string {
		_, err := shared.kube.CoreV1().ServiceAccounts("short-lived").Get(ctx, "default", metav1.GetOptions{})
		return why(err)
	})
	owner, err := shared.kube.CoreV1().ConfigMaps("short-lived").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "owner"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = shared.kube.CoreV1().ConfigMaps("short-lived").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "owned", OwnerReferences: []metav1.OwnerReference{
		{APIVersion: "v1", Kind: "ConfigMap", Name: "owner", UID: owner.UID},
	}}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := shared.kube.CoreV1().ConfigMaps("short-lived").Delete(ctx, "owner", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	gone := func(err error) string {
		if apierrors.IsNotFound(err) {
			return ""
		}
		return "still there"
	}
	eventually(t, "owned object", func() string {
		_, err := shared.kube.CoreV1().ConfigMaps("short-lived").Get(ctx, "owned", metav1.GetOptions{})
		return gone(err)
	})
	if err := shared.kube.CoreV1().Namespaces().Delete(ctx, "short-lived", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "namespace", func() string {
		_, err := shared.kube.CoreV1().Namespaces().Get(ctx, "short-lived", metav1.GetOptions{})
		return gone(err)
	})
	// The editor's rule reaches upstream's role "edit".
	eventually(t, "aggregated role", func() string {
		role, err := shared.kube.RbacV1().ClusterRoles().Get(ctx, "edit", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		for _, r := range role.Rules {
			for _, g := range r.APIGroups {
				if g == api.InventoryVersion.Group {
					return ""
				}
			}
		}
		return "no rule about sites"
	})
}

func why(err error) string {
	if err != nil {
		return err.Error()
	}
	return ""
}

// A user's token is good for the API and for everything else, and RBAC decides about both.
func TestUsers(t *testing.T) {
	ctx := t.Context()
	for _, row := range []struct {
		name, token string
		status      int
	}{
		{"nobody", "", http.StatusUnauthorized},
		{"a wrong token", "atollu_aaaaaaaa_bbbbbbbbbbbbbbbbbbbb", http.StatusUnauthorized},
		{"no token of ours", "abc", http.StatusUnauthorized},
	} {
		if status, body := call(t, shared.nobody, row.token, http.MethodGet, "/v1/status", nil); status != row.status {
			t.Errorf("%s: %d %s", row.name, status, body)
		}
	}
	var made hubapi.MadeUserToken
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: "alice", Groups: []string{"ops"}}, &made)
	if status, body := call(t, shared.nobody, made.Token, http.MethodGet, "/v1/whoami", nil); status != 200 || !strings.Contains(body, `"alice"`) || !strings.Contains(body, `"ops"`) {
		t.Errorf("whoami: %d %s", status, body)
	}
	for _, path := range []string{"/api", "/apis", "/openapi/v3", "/version"} { // what kubectl asks first
		if status, body := call(t, shared.nobody, made.Token, http.MethodGet, path, nil); status != http.StatusOK {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	const sitesPath = "/apis/inventory.atoll.dev/v1alpha1/sites"
	for _, path := range []string{"/v1/status", sitesPath} {
		if status, body := call(t, shared.nobody, made.Token, http.MethodGet, path, nil); status != http.StatusForbidden {
			t.Errorf("%s without a role: %d %s", path, status, body)
		}
	}
	_, err := shared.kube.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "alice"}, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "atoll-fleet-viewer"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: "alice"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "a viewer", func() string {
		for _, path := range []string{"/v1/status", sitesPath} {
			if status, body := call(t, shared.nobody, made.Token, http.MethodGet, path, nil); status != http.StatusOK {
				return path + ": " + body
			}
		}
		return ""
	})
	for _, path := range []string{"/v1/user-tokens", "/v1/enrol-tokens"} { // a viewer makes no tokens
		if status, body := call(t, shared.nobody, made.Token, http.MethodPost, path, map[string]string{"user": "eve"}); status != http.StatusForbidden {
			t.Errorf("%s by a viewer: %d %s", path, status, body)
		}
	}
	admin(t, http.MethodDelete, "/v1/user-tokens/"+made.ID, nil, nil)
	if status, _ := call(t, shared.nobody, made.Token, http.MethodGet, "/v1/whoami", nil); status != http.StatusUnauthorized {
		t.Errorf("a deleted token: %d", status)
	}
	log, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))
	if err != nil || !strings.Contains(string(log), `"event":"user-token.create","user":"system:admin"`) || strings.Contains(string(log), made.Token) {
		t.Errorf("audit log: %v\n%s", err, log)
	}
}

// A new box gets installer, program and checksum from the hub.
func TestInstall(t *testing.T) {
	status, script := call(t, shared.nobody, "", http.MethodGet, "/install.sh", nil)
	if status != 200 || !strings.Contains(script, `default_url="`+shared.url+`/bin"`) || !strings.Contains(script, "ATOLL_HUB="+shared.url+"\n") {
		t.Errorf("install.sh: %d, and it does not name the hub", status)
	}
	_, text := call(t, shared.nobody, "", http.MethodGet, wire.PathTrust, nil)
	var trust wire.Enrolled
	if err := json.Unmarshal([]byte(text), &trust); err != nil || !bytes.Contains(trust.Roots, shared.balancer) || !strings.Contains(script, strings.TrimSpace(string(shared.balancer))) {
		t.Errorf("new boxes or sites do not hear of the balancer's authority: %v", err)
	}
	if status, body := call(t, shared.nobody, "", http.MethodGet, "/bin/sha256sum-amd64.txt", nil); status == 200 && !strings.HasSuffix(body, "  atoll-linux-amd64\n") {
		t.Errorf("checksum: %s", body)
	}
	if status, body := call(t, shared.nobody, "", http.MethodGet, "/bin/atoll-linux-vax", nil); status != http.StatusNotFound {
		t.Errorf("an unknown machine: %d %s", status, body)
	}
	if status, body := call(t, shared.nobody, "", http.MethodGet, "/readyz", nil); status != 200 {
		t.Errorf("readyz: %d %s", status, body)
	}
}
