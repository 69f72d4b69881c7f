package endpoints

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
)

// offMainLAN hides from kube-proxy the ways by which the main LAN would reach a Service of a further network. The API
// server gives every LoadBalancer Service node ports, unless the Service opts out.
func offMainLAN(svc *corev1.Service) *corev1.Service {
	if !settings.WantsNetwork(svc) {
		return svc
	}
	svc = svc.DeepCopy()
	svc.Spec.ExternalIPs = nil
	for i := range svc.Spec.Ports {
		svc.Spec.Ports[i].NodePort = 0
	}
	return svc
}
