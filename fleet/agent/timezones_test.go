package agent_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func (s *shop) cronJob(name, spec string) wire.Manifest {
	return s.manifest(`{apiVersion: batch/v1, kind: CronJob, metadata: {name: %s, namespace: NS}, spec: {%s, jobTemplate:
  {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "tool:1"}]}}}}}}`, name, spec)
}

func TestOnlyNewCronJobsGetTheSitesTimeZone(t *testing.T) {
	s := openShop(t, 2)
	const night, later = `schedule: "0 3 * * *"`, `schedule: "0 4 * * *"`
	release := func(zone, old, added string, want ...string) {
		t.Helper()
		jobs := []wire.Manifest{s.cronJob("old", old), s.cronJob("added", added)}
		b := s.app(jobs...)
		b.Variables = map[string]wire.Variable{"timezone": {Type: wire.TypeString, Default: "UTC"}}
		s.applied(s.hub.Push(t, s.name, map[string]any{"timezone": zone}, b))
		s.eventually(fmt.Sprint("the zones are ", want), func() bool {
			for i, job := range jobs {
				if spec, _ := s.live(job).Object["spec"].(wire.Manifest); fmt.Sprint(spec["timeZone"]) != want[i] {
					return false
				}
			}
			return true
		})
	}
	const none = "<nil>"
	s.applied(s.release(s.app(s.cronJob("old", night))))
	release("Asia/Tokyo", night, night, none, "Asia/Tokyo")
	release("Asia/Seoul", later, later, none, "Asia/Seoul")
	release("Asia/Seoul", later+", timeZone: Europe/Oslo", later+", timeZone: UTC", "Europe/Oslo", "UTC")
	release("Asia/Seoul", later, night, none, "Asia/Seoul") // as in a rollback

	note := s.configMap(s.name, "atoll.server-clock.old")
	if note == nil || len(note.OwnerReferences) != 1 || metav1.GetControllerOf(note) != nil || len(note.Labels) > 0 {
		t.Fatalf("a backup would leave out the note, or the note outlive its CronJob: %v", note)
	}
	// A restore brings back the note without its owner, and not the CronJob.
	s.boxes[0].stop()
	note.OwnerReferences = nil
	if _, err := s.api.kube.CoreV1().ConfigMaps(s.name).Update(t.Context(), note, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.deleteByHand(s.cronJob("old", later))
	s.boxes[1].leads.Store(2)
	release("Asia/Tokyo", night, night, none, "Asia/Tokyo")
}
