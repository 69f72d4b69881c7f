package hub_test

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/internal/checktest"
)

func podAt(site, name string, args ...string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{
		NodeName: site, RestartPolicy: corev1.RestartPolicyNever,
		Containers: []corev1.Container{{Name: "main", Image: "registry.atoll.test/tool:1", Args: args, Env: []corev1.EnvVar{{Name: "PIN", Value: "pin-4711"}}}},
	}}
}

func runOf(name string, args ...string) runapi.Request {
	job := batchv1.Job{Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{Spec: podAt("", "", args...).Spec}}}
	return runapi.Request{Name: name, Job: job, AtOnce: 2, ExpiresSeconds: 3600}
}

// addRuns gives a site a run and a Pod that have its name, and adds a run for all sites.
func addRuns(t *testing.T, sites ...string) {
	t.Helper()
	for _, site := range sites {
		q := runOf(site)
		q.Site = site
		admin(t, http.MethodPost, "/v1/runs", q, nil)
		admin(t, http.MethodPost, "/api/v1/namespaces/default/pods", podAt(site, site), nil)
	}
	q := runOf("everywhere")
	q.All = true
	admin(t, http.MethodPost, "/v1/runs", q, nil)
}

func simulateRegion(t *testing.T, region string) *sim.Sim {
	t.Helper()
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Labels: map[string]string{"region": region}}, &made)
	s := checktest.Must(sim.New(sim.Config{
		Hub: shared.url, Roots: shared.config.CAData, Sites: 1, Name: region, Log: slog.New(slog.DiscardHandler),
		Tokens: func(context.Context, int) (string, error) { return made.Text, nil },
	}))
	done := make(chan error, 1)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { checktest.NoError(t, <-done) })
	checktest.Eventually(t, "the simulated site", func() bool { return s.Figures().Online == 1 })
	awaitPhase(t, region+"-00000", "Connected")
	return s
}

func TestRunsKeepToGrants(t *testing.T) {
	makeSite(t, "unborn", "hills")
	hills, coast := simulateRegion(t, "hills"), simulateRegion(t, "coast")
	operator, viewer := userToken(t, "run-operator", "operator", "hills").Token, userToken(t, "run-viewer", "viewer", "hills").Token
	expect := func(token, method, path string, in any, wantCode int, want ...string) {
		t.Helper()
		code, body := call(t, shared.nobody, token, method, path, in)
		ok := code == wantCode && !strings.Contains(body, "coast") && (token != viewer || !strings.Contains(body, "pin-4711"))
		for _, text := range want {
			ok = ok && strings.Contains(body, text)
		}
		if !ok {
			t.Errorf("%s %s: %d %s", method, path, code, body)
		}
	}
	await := func(name string, done func(runapi.Run) bool) {
		t.Helper()
		checktest.Eventually(t, "run "+name, func() bool {
			var run runapi.Run
			admin(t, http.MethodGet, "/v1/runs/"+name, nil, &run)
			return done(run)
		})
	}
	ended := func(run runapi.Run) bool { return !run.Finished.IsZero() }

	own := runOf("own", "\x1b[2J")
	own.All = true
	expect(viewer, http.MethodPost, "/v1/runs", own, http.StatusForbidden, "role operator")
	expect(operator, http.MethodPost, "/v1/runs", own, http.StatusOK, "the site has never connected", "may not pull")
	expect(operator, http.MethodPost, "/v1/runs", own, http.StatusConflict)
	if await("own", ended); hills.Ran("own")["hills-00000"] != 1 || len(coast.Ran("own")) != 0 {
		t.Errorf("a regional operator's run ran at %v and %v", hills.Ran("own"), coast.Ran("own"))
	}
	expect(viewer, http.MethodGet, "/v1/runs/own/output", nil, http.StatusOK, `\\x1b[2J\nran at hills-00000`)

	wide := runOf("wide", "infinity")
	wide.Selector = "region in (hills,coast)"
	admin(t, http.MethodPost, "/v1/runs", wide, nil)
	await("wide", func(run runapi.Run) bool { return len(hills.Ran("wide"))+len(coast.Ran("wide")) == 2 })
	expect(operator, http.MethodPost, "/v1/runs/wide/cancel", nil, http.StatusForbidden)
	admin(t, http.MethodPost, "/v1/runs/wide/cancel", nil, nil)
	await("wide", ended)
	expect(viewer, http.MethodGet, "/v1/runs/wide", nil, http.StatusOK, `"Cancelled":1`)
	expect(viewer, http.MethodGet, "/v1/runs/wide/output", nil, http.StatusOK, "ran at hills-00000")

	const pods = "/api/v1/namespaces/shop/pods"
	expect(operator, http.MethodPost, pods, podAt("hills-00000", "own"), http.StatusCreated, "pin-4711")
	expect(viewer, http.MethodGet, pods+"/own", nil, http.StatusOK, "(hidden)")
	expect(viewer, http.MethodDelete, pods+"/own", nil, http.StatusForbidden)
	expect(operator, http.MethodPost, pods+"/own/exec", nil, http.StatusMethodNotAllowed, "atoll fleet kubeconfig")
	expect(operator, http.MethodPost, pods, podAt("unborn", "early"), http.StatusBadRequest, "never connected")
	expect(operator, http.MethodDelete, pods+"/own", nil, http.StatusOK)
	if code, body := call(t, shared.nobody, operator, http.MethodPost, pods, podAt("coast-00000", "other")); !strings.Contains(body, "no site matches") {
		t.Errorf("a Pod in another region: %d %s", code, body)
	}

	log := string(checktest.Must(os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))))
	for _, event := range []string{`"run.create","user":"run-operator"`, `"run.refused","user":"run-viewer"`, `"run.cancel"`, `"run.end"`, `"run.delete"`} {
		if !strings.Contains(log, event) || strings.Contains(log, "pin-4711") {
			t.Errorf("the audit log lacks %s, or has an env value", event)
		}
	}
}

func TestPodOnASite(t *testing.T) {
	dropEarlierSites(t)
	s, pods := simulateRegion(t, "dunes"), shared.kube.CoreV1().Pods("no-namespace-of-the-hub")
	before := checktest.Must(pods.List(t.Context(), metav1.ListOptions{}))
	pod := podAt("", "hello", "hello")
	pod.Spec.NodeSelector = map[string]string{"region": "dunes"}
	created := checktest.Must(pods.Create(t.Context(), pod, metav1.CreateOptions{}))
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) || created.Spec.NodeName != "dunes-00000" {
		t.Errorf("the Pod is on %q, and a second one gives %v", created.Spec.NodeName, err)
	}
	changes := checktest.Must(pods.Watch(t.Context(), metav1.ListOptions{ResourceVersion: before.ResourceVersion, TimeoutSeconds: new(int64(60))}))
	defer changes.Stop()
	await := func(kind watch.EventType, phase corev1.PodPhase) {
		t.Helper()
		for e := range changes.ResultChan() {
			if pod, ok := e.Object.(*corev1.Pod); ok && (e.Type == watch.Deleted) == (kind == watch.Deleted) && pod.Status.Phase == phase {
				return
			}
		}
		t.Fatalf("no event %s with the phase %s", kind, phase)
	}
	await(watch.Modified, corev1.PodSucceeded)
	if log, err := pods.GetLogs("hello", &corev1.PodLogOptions{TailLines: new(int64(1))}).DoRaw(t.Context()); string(log) != "ran at dunes-00000\n" {
		t.Errorf("the log is %q, %v", log, err)
	}
	checktest.NoError(t, pods.Delete(t.Context(), "hello", metav1.DeleteOptions{}))
	await(watch.Deleted, corev1.PodSucceeded)

	checktest.Must(pods.Create(t.Context(), podAt("dunes-00000", "endless", "infinity"), metav1.CreateOptions{}))
	await(watch.Modified, corev1.PodRunning)
	s.Cut(1)
	checktest.NoError(t, pods.Delete(t.Context(), "endless", metav1.DeleteOptions{}))
	await(watch.Modified, corev1.PodUnknown)
	if pod, err := pods.Get(t.Context(), "endless", metav1.GetOptions{}); err != nil || pod.DeletionTimestamp == nil {
		t.Errorf("while its site is silent, the deleted Pod is %v, %v", pod, err)
	}
	s.Mend()
	await(watch.Deleted, corev1.PodFailed)
}
