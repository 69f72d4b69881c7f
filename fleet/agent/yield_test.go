package agent_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestControllersKeepTheirFields(t *testing.T) {
	s := openShop(t, 1)
	const injected = "aW5qZWN0ZWQ="
	till := s.workload("Deployment", "till", "replicas: 2,", "")
	hpa := s.manifest(`{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS},
  spec: {maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}}}`)
	role := s.manifest(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS}, rules: [],
  aggregationRule: {clusterRoleSelectors: [{matchLabels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}}]}}`)
	webhook := s.manifest(`{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: NS},
  webhooks: [{name: a.shop.test, admissionReviewVersions: [v1], sideEffects: None, clientConfig: {caBundle: Cg==, service: {name: a, namespace: NS}}}]}`)
	objects := []wire.Manifest{till, role, webhook}
	s.applied(s.release(s.app(append(objects, hpa)...)))
	s.eventually("the role is aggregated", func() bool { return strings.Contains(s.field(role, "rules"), "pods") })
	aggregated := s.live(role).GetResourceVersion()
	s.patch(till, "horizontal-pod-autoscaler", `{spec: {replicas: 5}}`, "scale")
	s.patch(webhook, "cainjector", `{webhooks: [{name: a.shop.test, clientConfig: {caBundle: `+injected+`}}]}`)

	// A release applies everything, as a repair would.
	s.applied(s.release(s.app(append(objects, hpa, agenttest.ConfigMap(s.name, "more", nil))...)))
	if got := s.field(till, "spec", "replicas"); got != "5" {
		t.Errorf("%s replicas", got)
	}
	if got := s.field(webhook, "webhooks"); !strings.Contains(got, injected) {
		t.Errorf("the webhook is %s", got)
	}
	if s.live(role).GetResourceVersion() != aggregated {
		t.Error("the aggregated role was written again")
	}
	s.patch(webhook, "kubectl-patch", `{webhooks: [{name: a.shop.test, clientConfig: {caBundle: YnkgaGFuZA==}}]}`)
	s.eventually("a CA set by hand is drift", func() bool { return strings.Contains(s.field(webhook, "webhooks"), "Cg==") })
	s.applied(s.release(s.app(objects...)))
	if got := s.field(till, "spec", "replicas"); got != "2" {
		t.Errorf("%s replicas after the autoscaler was removed", got)
	}
}

func TestRepeatedRepairIsReported(t *testing.T) {
	s := openShop(t, 1)
	till := agenttest.ConfigMap(s.name, "till", map[string]any{"ok": "yes"})
	d := s.release(s.app(till))
	s.applied(d)
	for i := range 6 { // the last repair comes after a pause
		s.patch(till, "price-operator", fmt.Sprintf(`{data: {ok: "no %d"}}`, i))
		s.eventually("repaired", func() bool { return s.till() == "yes" })
	}
	s.reports(d, wire.StateHealthy, "drift repair backs off: ConfigMap/"+s.name+"/till (by price-operator)")
}
