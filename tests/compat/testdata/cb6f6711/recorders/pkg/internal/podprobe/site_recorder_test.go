package podprobe

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveJSON(t, "site/pod-network-fault.json", corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Annotations: map[string]string{Annotation: recorder.Fill(Fault{}).Encode("v0.5.0"), versionAnnotation: "v0.5.0"},
	}})
}
