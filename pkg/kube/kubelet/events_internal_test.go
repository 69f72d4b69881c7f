package kubelet

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/kubernetes/cmd/kubelet/app/options"
	upstream "k8s.io/kubernetes/pkg/kubelet"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestOnlyARepeatedInvalidCapacityIsAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deps, api := &upstream.Dependencies{}, fake.NewSimpleClientset().CoreV1()
		server := &options.KubeletServer{KubeletFlags: options.KubeletFlags{KubeConfig: "kubeconfig", HostnameOverride: "n1"}}
		checktest.NoError(t, recordEvents(t.Context(), deps, server))
		deps.EventClient = api
		for want, reason := range []string{"InvalidDiskCapacity", "Rebooted", "InvalidDiskCapacity"} {
			deps.Recorder.Event(&corev1.ObjectReference{Kind: "Node", Name: "n1"}, corev1.EventTypeWarning, reason, "text")
			time.Sleep(time.Minute) // an event's name has its time
			if list := checktest.Must(api.Events("").List(t.Context(), metav1.ListOptions{})); len(list.Items) != want {
				t.Fatalf("after %s there are %d events, want %d", reason, len(list.Items), want)
			}
		}
	})
}
