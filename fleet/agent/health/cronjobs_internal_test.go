package health

import (
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRunsOfACronJob(t *testing.T) {
	at := func(hour int) *metav1.Time { return new(metav1.Date(2030, 1, 2, hour, 0, 0, 0, time.UTC)) }
	job := func(hour int, end batchv1.JobConditionType) (j batchv1.Job) {
		j.CreationTimestamp, j.OwnerReferences = *at(hour), []metav1.OwnerReference{{UID: "cron", Controller: new(true)}}
		j.Status.Conditions = []batchv1.JobCondition{{Type: end, Status: corev1.ConditionTrue, LastTransitionTime: *at(hour)}}
		return j
	}
	const failed, complete = batchv1.JobFailed, batchv1.JobComplete
	foreign := job(9, failed)
	foreign.OwnerReferences[0].UID = "other"
	for name, row := range map[string]struct {
		jobs                 []batchv1.Job
		scheduled, succeeded *metav1.Time
		ttl                  *int32
		want                 string
	}{
		"never ran":              {},
		"another CronJob's run":  {jobs: []batchv1.Job{foreign}},
		"failed":                 {jobs: []batchv1.Job{job(9, failed), job(8, complete)}, scheduled: at(9), want: "failed"},
		"failed, and runs again": {jobs: []batchv1.Job{job(8, failed), job(9, "")}, want: "failed active"},
		"rerun by hand":          {jobs: []batchv1.Job{job(8, failed), job(9, complete)}, scheduled: at(8)},
		"success not kept":       {jobs: []batchv1.Job{job(8, failed)}, scheduled: at(9), succeeded: at(9)},
		"failure not kept":       {scheduled: at(9), succeeded: at(8), want: "vanished"},
		"deleted at once":        {scheduled: at(9), succeeded: at(8), ttl: new(int32(0))},
		"hangs":                  {jobs: []batchv1.Job{job(7, "")}, scheduled: at(7), want: "active blocks"},
	} {
		var c batchv1.CronJob
		c.UID, c.Spec.Schedule, c.Spec.TimeZone, c.Spec.ConcurrencyPolicy = "cron", "@hourly", new("UTC"), batchv1.ForbidConcurrent
		c.Spec.JobTemplate.Spec.TTLSecondsAfterFinished = row.ttl
		c.Status.LastScheduleTime, c.Status.LastSuccessfulTime = row.scheduled, row.succeeded
		runs := runsOf(&c, row.jobs, at(10).Time)
		for word, got := range map[string]bool{
			"failed": runs.failed != nil, "active": runs.active != nil, "blocks": runs.blocks, "vanished": runs.vanished,
		} {
			if got != strings.Contains(row.want, word) {
				t.Errorf("%s: %s is %v", name, word, got)
			}
		}
	}
}
