package runs

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRuns(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/runs.jsonl")})
	recorder.Must(t, err)
	ctx, s := t.Context(), &Service{cfg: Config{Sites: rows}}
	rec := recorder.Fill(record{Sites: []string{"store-1"}})
	pod := corev1.PodSpec{NodeName: "store-1"} // Kubernetes answers for the other fields
	rec.Pod, rec.Work.Template = &corev1.Pod{Spec: pod}, corev1.PodTemplateSpec{Spec: pod}
	recorder.Must(t, s.store(ctx, rec))
	outcome := recorder.Fill(result{})
	outcome.Site = "store-1"
	recorder.Must(t, s.put(ctx, kindResult(rec.ID), "store-1", outcome))
	empty, err := s.Output(ctx, rec.ID, "store-1")
	recorder.Must(t, err)
	recorder.Must(t, s.put(ctx, kindOutput(rec.ID), "store-1", recorder.Fill(empty)))
}
