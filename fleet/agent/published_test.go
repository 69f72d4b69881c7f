package agent_test

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func (s *shop) tillService(selects string) wire.Manifest {
	return s.manifest(`{apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: %s}, ports: [{port: 80}]}}`, selects)
}

// publishTill creates an Ingress and a ready pod for the Service.
func (s *shop) publishTill() {
	s.create(s.manifest(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: till, namespace: NS},
  spec: {defaultBackend: {service: {name: till, port: {number: 80}}}}}`))
	s.serviceAccount()
	pod := s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: till, namespace: NS, labels: {app: till}}, spec: {containers: [{name: till, image: till}]}}`)
	s.create(pod)
	s.patch(pod, "kubelet", `{status: {conditions: [{type: Ready, status: "True"}]}}`, "status")
}

func TestAPublishedServiceMustKeepItsPods(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.release(s.app(s.tillService("nothing"))))
	s.applied(s.release(s.app(s.tillService("till"))))
	s.publishTill()
	s.reports(s.release(s.app(s.tillService("til"))), wire.StateRolledBack, "app=til now matches no pod")

	held := s.app(s.tillService("til"))
	held.Progress = wire.Progress{Hold: true}
	s.reports(s.release(held), wire.StateDegraded, "app=til now matches no pod")
	held.Progress.Deadline = time.Hour // another release with the same mistake
	s.reports(s.release(held), wire.StateDegraded, "app=til now matches no pod")
	s.applied(s.release(s.app(annotated(s.tillService("til"), "fleet.atoll.dev/health", "off"))))
}

func TestAnotherAppsServiceMustKeepItsPods(t *testing.T) {
	s := openShop(t, 1)
	till := func(name, spec string) wire.Bundle { return s.app(s.workload("StatefulSet", name, spec, "")) }
	s.applied(s.release(till("till", "")))
	s.create(s.tillService("till"))
	s.publishTill()
	renamed := till("tills", "")
	renamed.Guards = wire.Guards{AllowDelete: []string{"StatefulSet"}, MaxDeletePercent: 100}
	d := s.release(renamed)
	s.exists(false, s.workload("StatefulSet", "till", "", ""))
	checktest.NoError(t, s.api.kube.CoreV1().Pods(s.name).Delete(t.Context(), "till", metav1.DeleteOptions{}))
	s.reports(d, wire.StateRolledBack, "app=till now matches no pod")
	s.applied(s.release(till("till", "replicas: 0,")))
}
