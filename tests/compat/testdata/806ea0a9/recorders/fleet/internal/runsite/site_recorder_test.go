package runsite

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	rec := recorder.Fill(record{})
	rec.Order.Work.Template.Spec.Containers = []corev1.Container{{Name: "count", Image: "hub.example/till:1"}}
	kv := recorder.KV{keyRecord + "id": recorder.Value(format.Marshal(rec))(t)}
	r := &Runner{cfg: Config{KV: kv}}
	recorder.Must(t, r.writeOutput(t.Context(), "id", recorder.Fill(storedOutput{}).Containers))
	recorder.SaveKeys(t, "site/run.json", kv)
}
