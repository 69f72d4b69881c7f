package events

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	api := fake.NewSimpleClientset()
	recorder.Must(t, (&term{Reader: New(Config{Client: api}), spooled: 7}).save(t.Context()))
	recorder.SaveJSON(t, "site/warning-events.json", recorder.Value(api.CoordinationV1().Leases(metav1.NamespaceSystem).Get(t.Context(), leaseName, metav1.GetOptions{}))(t))
}
