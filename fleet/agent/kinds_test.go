package agent_test

import (
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestHealthOfKinds(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.release(s.app()))
	s.serviceAccount()
	release := func(objects ...wire.Manifest) wire.Desired {
		b := s.app(objects...)
		b.Progress.Hold, b.Guards.MaxDeletePercent = true, 100
		return s.release(b)
	}
	const address = `{status: {loadBalancer: {ingress: [{ip: 192.0.2.7}]}}}`

	service := s.manifest(`{apiVersion: v1, kind: Service, metadata: {name: door, namespace: NS}, spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{port: 8100}]}}`)
	d := release(service)
	s.reports(d, wire.StateProgressing, "no load balancer has assigned an address")
	s.patch(service, "test", `{status: {conditions: [{type: atoll.dev/NodeAddresses, status: "False", reason: PortTaken, message: port 8100 is held, lastTransitionTime: "2026-01-01T00:00:00Z"}]}}`, "status")
	s.reports(d, wire.StateProgressing, "no address: port 8100 is held")
	s.patch(service, "test", address, "status")
	s.applied(d)

	ingress := s.manifest(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: portal, namespace: NS}, spec: {defaultBackend: {service: {name: door, port: {number: 80}}}}}`)
	d = release(ingress)
	s.reports(d, wire.StateProgressing, "this site has no IngressClass")
	s.patch(ingress, "test", address, "status")
	s.applied(d)

	class, claim := s.claim("ReadWriteOnce", "1Gi")
	s.reports(release(claim), wire.StateProgressing, "this site has no StorageClass")
	s.applied(release(class, claim))
	pod := s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: export, namespace: NS},
  spec: {restartPolicy: Never, containers: [{name: main, image: x}], volumes: [{name: d, persistentVolumeClaim: {claimName: sales}}]}}`)
	d = release(class, claim, pod)
	s.reports(d, wire.StateProgressing, "not Bound")
	s.patch(pod, "test", `{status: {phase: Failed, containerStatuses: [{name: main, state: {terminated: {exitCode: 3}}}]}}`, "status")
	s.reports(d, wire.StateDegraded, "container main ended with exit code 3")
}

func TestReasonNamesTheProbe(t *testing.T) {
	s := openShop(t, 1)
	const probe = "readinessProbe: {httpGet: {path: '/healthz?token=secret', port: 8080}},"
	till := s.workload("Deployment", "till", "", probe)
	unstructured.RemoveNestedField(till, "metadata", "annotations")
	d := s.release(s.app(till))
	s.pods("till:1", 0)
	s.serviceAccount()
	pod := s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: till-1, namespace: NS, labels: {app: till}}, spec: {containers: [{%s name: main, image: x}]}}`, probe)
	s.create(pod)
	event := func(reason, message string) {
		s.create(s.manifest(`{apiVersion: v1, kind: Event, metadata: {generateName: e, namespace: NS}, type: Warning, reason: %s, message: %q,
  involvedObject: {kind: Pod, namespace: NS, name: till-1, uid: %q}}`, reason, message, s.live(pod).GetUID()))
	}
	event("FailedMount", `configmap "prices" not found`)
	s.reports(d, wire.StateProgressing, `its pods cannot start: configmap "prices" not found`)
	s.patch(pod, "test", `{status: {phase: Running, containerStatuses: [{name: main, ready: false, state: {running: {}}}]}}`, "status")
	event("Unhealthy", "Readiness probe failed: HTTP probe failed with statuscode: 503")
	s.reports(d, wire.StateProgressing, "container main does not pass its readiness probe (GET /healthz on port 8080): statuscode: 503")
}
