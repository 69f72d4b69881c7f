package maintenance

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	api := fake.NewSimpleClientset()
	s := &Site{API: func() (kubernetes.Interface, error) { return api, nil }}
	recorder.Must(t, s.Begin(t.Context(), operation.Upgrade, "n2", false))
	recorder.SaveJSON(t, "site/turn.json", recorder.Value(api.CoordinationV1().Leases(metav1.NamespaceSystem).Get(t.Context(), leaseName, metav1.GetOptions{}))(t))
	recorder.SaveJSON(t, "site/drain.json", recorder.Fill(Baseline{}))
}
