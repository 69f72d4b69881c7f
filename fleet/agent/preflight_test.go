package agent_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// runPods does the work of a workload's controller and of the kubelet.
func (s *shop) runPods(o wire.Manifest) {
	s.t.Helper()
	var w appsv1.StatefulSet // has the fields of a Deployment that matter here
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(s.live(o).Object, &w); err != nil {
		s.t.Fatal(err)
	}
	pod := &corev1.Pod{ObjectMeta: w.Spec.Template.ObjectMeta, Spec: w.Spec.Template.Spec}
	owner := s.live(o)
	if w.Kind == "Deployment" {
		set := s.workload("ReplicaSet", w.Name+"-hash", "", "")
		s.create(set)
		owner, pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = s.live(set), "hash"
	}
	pod.OwnerReferences = append(pod.OwnerReferences, *metav1.NewControllerRef(owner, owner.GroupVersionKind()))
	for _, claim := range w.Spec.VolumeClaimTemplates {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name},
		}})
	}
	pods := s.api.kube.CoreV1().Pods(s.name)
	for i := range *w.Spec.Replicas {
		pod.Name = fmt.Sprint(w.Name, "-", i)
		s.eventually("the pod is admitted", func() bool { // admission may not know a new class yet
			_, err := pods.Create(s.t.Context(), pod, metav1.CreateOptions{})
			return err == nil
		})
		s.patch(s.object("v1 Pod", pod.Name, ""), "kubelet", "status: {phase: Running}", "status")
	}
	s.patch(o, "controller", fmt.Sprintf("status: {observedGeneration: %d, replicas: %d, updatedReplicas: %[2]d}", w.Generation, *w.Spec.Replicas), "status")
	s.t.Cleanup(func() { // the sites of other tests share the API server
		if err := pods.DeleteCollection(context.Background(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
			s.t.Error(err)
		}
	})
}

// scanner is a checker that counts its dry runs in the test's namespace.
type scanner struct {
	*shop
	checker *preflight.Checker
	dryRuns atomic.Int64
}

type countedDryRuns struct {
	http.RoundTripper
	of *scanner
}

func (c countedDryRuns) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet && strings.Contains(r.URL.Path, c.of.name) {
		c.of.dryRuns.Add(1)
	}
	return c.RoundTripper.RoundTrip(r)
}

func newScanner(t *testing.T, objects func(*shop) []wire.Manifest) *scanner {
	s := &scanner{shop: openShop(t, 0)}
	config := rest.CopyConfig(s.api.config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return countedDryRuns{next, s} })
	var err error
	s.checker, err = preflight.New(config)
	if err != nil {
		t.Fatal(err)
	}
	s.create(agenttest.Namespace(s.name))
	s.serviceAccount()
	for _, o := range objects(s.shop) {
		s.create(o)
		if o["kind"] == "Deployment" || o["kind"] == "StatefulSet" {
			s.runPods(o)
		}
	}
	s.finds()
	return s
}

// finds waits until three scans in a row find one trouble for each of the parts, in which NS is the namespace.
func (s *scanner) finds(parts ...string) {
	s.t.Helper()
	var last []string
	matches := 0
	s.eventually(fmt.Sprintf("the troubles are %q", parts), func() bool {
		report, err := s.checker.Scan(s.t.Context(), time.Hour)
		if err != nil {
			s.t.Fatal(err)
		}
		got := slices.Clone(report.Undecided)
		for _, t := range report.Troubles {
			got = append(got, fmt.Sprint(t.Text, " ", t.Causes))
		}
		got = slices.DeleteFunc(got, func(text string) bool { return !strings.Contains(text, "/"+s.name+"/") })
		if !slices.Equal(got, last) {
			s.t.Logf("troubles: %q", got)
		}
		last, matches = got, matches+1
		if !slices.EqualFunc(got, parts, func(text, part string) bool { return strings.Contains(text, strings.ReplaceAll(part, "NS", s.name)) }) {
			matches = 0
		}
		return matches == 3
	})
}

func (s *shop) dbSecret(key string) wire.Manifest {
	return s.object("v1 Secret", "db", "data: {"+key+": eA==}")
}

func TestPreflightReferences(t *testing.T) {
	var account, class, claim, db wire.Manifest
	s := newScanner(t, func(s *shop) []wire.Manifest {
		account, claim = s.object("v1 ServiceAccount", "till", ""), s.object("v1 PersistentVolumeClaim", "data", "spec: {"+claimSpec+"}")
		class = s.manifest("{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: NS}, value: 1}")
		db = s.workload("StatefulSet", "db", "volumeClaimTemplates: [{metadata: {name: data}, spec: {"+claimSpec+"}}],",
			readsDB+"envFrom: [{configMapRef: {name: absent, optional: true}}], volumeMounts: [{name: data, mountPath: /data}],")
		till := s.object("apps/v1 Deployment", "till", podsWith("", "", "serviceAccountName: till, priorityClassName: NS, "+
			"imagePullSecrets: [{name: absent}], volumes: [{name: unmounted, secret: {secretName: absent}}],"))
		return []wire.Manifest{account, class, claim, s.dbSecret("password"), db, till}
	})
	for want, o := range map[string]wire.Manifest{"ServiceAccount/NS/till": account, "PriorityClass/NS": class} {
		s.deleteByHand(o)
		s.finds("Deployment/NS/till needs " + want + ", which does not exist")
		s.create(o)
	}
	s.deleteByHand(s.dbSecret("password"))
	s.finds("StatefulSet/NS/db needs Secret/NS/db, which does not exist")
	s.create(s.dbSecret("other"))
	s.finds("needs the key password, which Secret/NS/db lacks")

	t.Log("only pods that no rolling update replaces keep their references")
	s.patch(db, "test", "spec: {template: {spec: {containers: [{name: main, env: null}]}}}")
	s.finds()
	s.patch(db, "test", "spec: {updateStrategy: {type: OnDelete, rollingUpdate: null}}")
	if err := s.api.kube.CoreV1().PersistentVolumeClaims(s.name).Delete(t.Context(), "data", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.finds("needs the key password", "PersistentVolumeClaim/NS/data, which is being deleted")
}

func TestPreflightAdmission(t *testing.T) {
	s := newScanner(t, func(s *shop) []wire.Manifest { return []wire.Manifest{s.workload("Deployment", "till", "", "")} })
	s.patch(agenttest.Namespace(s.name), "test", "metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}")
	s.finds("[Namespace/NS]")
	s.patch(agenttest.Namespace(s.name), "test", "metadata: {labels: {pod-security.kubernetes.io/enforce: baseline}}")
	s.finds()

	const head = "apiVersion: admissionregistration.k8s.io/v1, metadata: {name: NS}"
	const here = "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}"
	const pods = `[{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]`
	s.create(s.manifest(`{%s, kind: ValidatingAdmissionPolicy, spec: {matchConstraints: {%s, resourceRules: %s}, validations: [{expression: "false"}]}}`, head, here, pods))
	for want, o := range map[string]wire.Manifest{
		"[ValidatingAdmissionPolicy/NS ValidatingAdmissionPolicyBinding/NS]": s.manifest(
			"{%s, kind: ValidatingAdmissionPolicyBinding, spec: {policyName: NS, validationActions: [Deny]}}", head),
		"[ResourceQuota/NS/cpu LimitRange/NS/]": s.object("v1 ResourceQuota", "cpu", "spec: {hard: {limits.cpu: 1}}"),
	} {
		s.create(o)
		s.finds(want)
		s.deleteByHand(o)
		s.finds()
	}
}

func TestPreflightQuota(t *testing.T) {
	s := newScanner(t, func(s *shop) []wire.Manifest {
		return []wire.Manifest{s.workload("Deployment", "till", "replicas: 40,", "resources: {limits: {memory: 10Mi}},")}
	})
	limit := func(name, spec string) wire.Manifest {
		o := s.object("v1 ResourceQuota", name, "spec: {"+spec+"}")
		s.create(o)
		s.eventually("the quota is in force", func() bool { return s.field(o, "status", "used") != "" })
		return o
	}
	full := limit("full", "hard: {limits.memory: 400Mi, pods: 40}")
	limit("jobs", "hard: {pods: 0}, scopes: [Terminating]")
	s.finds()
	before := s.dryRuns.Load()
	for range 10 {
		s.finds()
	}
	if n := s.dryRuns.Load() - before; n > 3 {
		t.Errorf("30 scans of an unchanged site made %d dry runs", n)
	}
	s.patch(full, "test", "spec: {hard: {limits.memory: 399Mi}}")
	s.finds("would exceed ResourceQuota/NS/full: limits.memory would be 400Mi, and the limit is 399Mi")
	limit(transfer.StopQuota, "hard: {pods: 0}")
	s.finds()
}
