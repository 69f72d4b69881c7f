package unfit

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveJSON(t, "site/unfit.json", corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{Key: recorder.Fill(Mark{}).Encode()}},
		Spec:       corev1.NodeSpec{Taints: []corev1.Taint{Taint(), VacatedTaint()}},
	})
}
