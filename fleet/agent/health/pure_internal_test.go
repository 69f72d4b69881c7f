package health

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func parse(t *testing.T, text string) *unstructured.Unstructured {
	t.Helper()
	data, err := yaml.YAMLToJSON([]byte(text))
	checktest.NoError(t, err)
	var tree any
	checktest.NoError(t, wire.Unmarshal(data, &tree))
	return &unstructured.Unstructured{Object: cluster.PlainNumbers(tree).(map[string]any)}
}

func TestJudge(t *testing.T) {
	const deployment = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: pos, namespace: shop, generation: 2}\nspec: {replicas: 2, selector: {matchLabels: {a: b}}}\n"
	for _, row := range []struct {
		name, text string
		want       wire.State
		says       string
	}{
		{"config map", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n", wire.StateHealthy, ""},
		{"deployment that nobody has looked at", deployment + "status: {observedGeneration: 1}\n", wire.StateProgressing, "Deployment/shop/pos"},
		{"deployment that starts", deployment + "status: {observedGeneration: 2, replicas: 2, updatedReplicas: 2, readyReplicas: 1}\n", wire.StateProgressing, "pos"},
		{"deployment that runs", deployment + "status: {observedGeneration: 2, replicas: 2, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 2, conditions: [{type: Available, status: 'True'}]}\n", wire.StateHealthy, ""},
		{"deployment whose own time has run out, perhaps in a power cut", deployment + "status: {observedGeneration: 2, replicas: 1, conditions: [{type: Progressing, status: 'False', reason: ProgressDeadlineExceeded}]}\n", wire.StateProgressing, "deadline"},
		{"job that failed", "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j, namespace: shop}\nstatus: {startTime: now, conditions: [{type: Failed, status: 'True', message: no more tries}]}\n", wire.StateDegraded, "Job/shop/j"},
		{"job that runs", "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j, namespace: shop}\nstatus: {startTime: now, active: 1}\n", wire.StateProgressing, "Job/shop/j"},
		{"job that is done", "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j, namespace: shop}\nstatus: {startTime: now, conditions: [{type: Complete, status: 'True'}]}\n", wire.StateHealthy, ""},
		{"version of atoll that nobody has begun with", "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll, generation: 1}\n", wire.StateProgressing, "has not begun"},
		{"version of atoll that runs", "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll, generation: 1}\nstatus: {observedGeneration: 1, conditions: [{type: Ready, status: 'True'}]}\n", wire.StateHealthy, ""},
		{"version of atoll that does not work", "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll, generation: 1}\nstatus: {observedGeneration: 1, conditions: [{type: Ready, status: 'False'}, {type: Stalled, status: 'True', message: it failed on n2}]}\n", wire.StateDegraded, "it failed on n2"},
		{"volume that nobody has", "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: d, namespace: shop}\nstatus: {phase: Pending}\n", wire.StateProgressing, "d"},
	} {
		o := parse(t, row.text)
		if v := Judge(cluster.RefOf(o), o); v.State != row.want || !strings.Contains(v.Text, row.says) {
			t.Errorf("%s: %+v", row.name, v)
		}
	}
	if v := inTime(Verdict{State: wire.StateProgressing}, true); v.State != wire.StateDegraded {
		t.Errorf("what takes for ever is %s", v.State)
	}
	if v := (Verdict{State: wire.StateHealthy}).Worse(Verdict{wire.StateDegraded, "x"}).Worse(Verdict{wire.StateProgressing, "y"}); v.Text != "x" {
		t.Errorf("the worst of three is %+v", v)
	}
}

func TestRules(t *testing.T) {
	o := map[string]any{"status": map[string]any{"ready": int64(2)}}
	for _, row := range []struct {
		rule wire.CELRule
		want wire.State
	}{
		{wire.CELRule{Healthy: "object.status.ready == 2"}, wire.StateHealthy},
		{wire.CELRule{Healthy: "object.status.ready == 3"}, wire.StateProgressing},
		{wire.CELRule{Healthy: "object.status.none == 3"}, wire.StateProgressing},
		{wire.CELRule{Healthy: "true", Failed: "object.status.ready < 3"}, wire.StateDegraded},
		{wire.CELRule{Healthy: "1 +"}, wire.StateDegraded},
	} {
		if v := celVerdict(t.Context(), row.rule, "Till/one", o); v.State != row.want || (row.want != wire.StateHealthy && v.Text == "") {
			t.Errorf("%+v: %+v", row.rule, v)
		}
	}
	var status int
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "pos.shop" {
			status = http.StatusTeapot
		}
		w.WriteHeader(status)
	}))
	for _, row := range []struct {
		status int
		rule   wire.HTTPRule
		want   wire.State
	}{
		{http.StatusNoContent, wire.HTTPRule{}, wire.StateHealthy},
		{http.StatusFound, wire.HTTPRule{}, wire.StateProgressing},
		{http.StatusTooManyRequests, wire.HTTPRule{Status: http.StatusTooManyRequests}, wire.StateHealthy},
		{http.StatusInternalServerError, wire.HTTPRule{}, wire.StateProgressing},
	} {
		status = row.status
		row.rule.Namespace, row.rule.Service = "shop", "pos"
		if v, _ := ask(t.Context(), http.DefaultTransport, "http to shop/pos", web.URL, row.rule); v.State != row.want {
			t.Errorf("%d with %+v: %+v", row.status, row.rule, v)
		}
	}
	web.Close()
	if v, answered := ask(t.Context(), http.DefaultTransport, "http", web.URL, wire.HTTPRule{Namespace: "shop", Service: "pos"}); answered || v.State != wire.StateProgressing || strings.Contains(v.Text, "127.0.0.1") {
		t.Errorf("nobody answers: %+v", v)
	}
}
