package retired

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	text := recorder.Value(Append("", recorder.Fill(Node{Keys: Destroyed})))(t)
	recorder.SaveJSON(t, "site/retired.json", corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: ConfigMap}, Data: map[string]string{Key: text}})
}
