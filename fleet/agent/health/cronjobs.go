package health

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

// cronOverrun is how long a run may hold up the next one. Frequent CronJobs skip a few runs by design.
const cronOverrun = time.Hour

// CronJobWarnings names the CronJobs whose work is not getting done. To kstatus every CronJob is current.
func CronJobWarnings(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref) (warnings []string, err error) {
	jobs := map[string]*batchv1.JobList{} // by namespace
	for _, r := range refs {
		if r.GroupKind() != "batch/CronJob" {
			continue
		}
		live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil {
			return nil, err
		}
		if live == nil || cluster.Marked(unjudged, live) {
			continue
		}
		var cronJob batchv1.CronJob
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &cronJob); err != nil {
			return nil, fmt.Errorf("read %s: %w", r, err)
		}
		if ptr.Deref(cronJob.Spec.Suspend, false) {
			continue
		}
		if jobs[r.Namespace] == nil {
			jobs[r.Namespace] = &batchv1.JobList{}
			if err := c.Client.List(ctx, jobs[r.Namespace], client.InNamespace(r.Namespace)); err != nil {
				return nil, fmt.Errorf("list the Jobs of %s: %w", r, err)
			}
		}
		text, err := cronTrouble(ctx, c, runsOf(&cronJob, jobs[r.Namespace].Items, time.Now()))
		if err != nil {
			return nil, err
		}
		if text != "" {
			warnings = append(warnings, r.String()+": "+text)
		}
	}
	return warnings, nil
}

// cronRuns is the recent history of a CronJob.
type cronRuns struct {
	failed   *batchv1.Job // the last run that ended, if it failed
	reason   string       // of that failure
	active   *batchv1.Job // the oldest run that has not ended, unless a later one has succeeded
	blocks   bool         // the active run has held up the next one for cronOverrun
	vanished bool         // the last run did not succeed, and its Job has been deleted
}

// runsOf also counts runs from `kubectl create job --from`, so that a successful rerun ends a warning.
func runsOf(cronJob *batchv1.CronJob, jobs []batchv1.Job, now time.Time) (runs cronRuns) {
	status := cronJob.Status
	succeededAt := ptr.Deref(status.LastSuccessfulTime, metav1.Time{}).Time
	var failedAt time.Time
	var unfinished []*batchv1.Job
	for i := range jobs {
		job := &jobs[i]
		if !metav1.IsControlledBy(job, cronJob) {
			continue
		}
		switch end := endOfJob(job); {
		case end == nil:
			unfinished = append(unfinished, job)
		case end.Type == batchv1.JobComplete && end.LastTransitionTime.After(succeededAt):
			succeededAt = end.LastTransitionTime.Time
		case end.Type == batchv1.JobFailed && !end.LastTransitionTime.Time.Before(failedAt):
			runs.failed, runs.reason, failedAt = job, end.Reason, end.LastTransitionTime.Time
		}
	}
	if succeededAt.After(failedAt) {
		runs.failed, runs.reason = nil, ""
	}
	exclusive := cronJob.Spec.ConcurrencyPolicy == batchv1.ForbidConcurrent
	for _, job := range unfinished {
		overtaken := !exclusive && succeededAt.After(job.CreationTimestamp.Time)
		if !overtaken && (runs.active == nil || job.CreationTimestamp.Before(&runs.active.CreationTimestamp)) {
			runs.active = job
		}
	}
	if exclusive && runs.active != nil {
		due := nextRun(cronJob, runs.active.CreationTimestamp.Time)
		runs.blocks = !due.IsZero() && now.Sub(due) > cronOverrun
	}
	// With a TTL of 0, a Job can be gone before the CronJob controller has recorded its success.
	recorded := ptr.Deref(cronJob.Spec.JobTemplate.Spec.TTLSecondsAfterFinished, 1) > 0
	runs.vanished = recorded && runs.failed == nil && runs.active == nil && len(status.Active) == 0 &&
		status.LastScheduleTime != nil && status.LastScheduleTime.After(succeededAt)
	return runs
}

func endOfJob(job *batchv1.Job) *batchv1.JobCondition {
	for _, c := range job.Status.Conditions {
		if (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue {
			return &c
		}
	}
	return nil
}

// nextRun returns the zero time if the schedule has no further run, or cannot be read.
func nextRun(cronJob *batchv1.CronJob, after time.Time) time.Time {
	schedule, err := cron.ParseStandard("TZ=" + ptr.Deref(cronJob.Spec.TimeZone, "Local") + " " + cronJob.Spec.Schedule)
	if err != nil {
		return time.Time{}
	}
	return schedule.Next(after)
}

func cronTrouble(ctx context.Context, c *cluster.Cluster, runs cronRuns) (string, error) {
	if runs.vanished {
		return "its last run did not succeed, and the Job has been deleted", nil
	}
	job := cmp.Or(runs.failed, runs.active)
	if job == nil {
		return "", nil
	}
	cause, err := runCause(ctx, c, job, job == runs.failed)
	switch {
	case err != nil:
		return "", err
	case runs.reason == batchv1.JobReasonDeadlineExceeded: // the pods know only that they were killed
		return "its last run failed: it exceeded activeDeadlineSeconds", nil
	case runs.failed != nil:
		return "its last run failed: " + cmp.Or(cause, runs.reason), nil
	case cause != "":
		return "its current run is stuck: " + cause, nil
	case runs.blocks:
		return "its current run has held up the next one for over an hour; delete the Job, and set activeDeadlineSeconds", nil
	}
	return "", nil
}

// runCause asks a Job's newest pod why the run has failed, or why it makes no progress.
func runCause(ctx context.Context, c *cluster.Cluster, job *batchv1.Job, failed bool) (string, error) {
	selector, err := metav1.LabelSelectorAsSelector(job.Spec.Selector)
	if err != nil {
		return "", err
	}
	var pods corev1.PodList
	err = c.Client.List(ctx, &pods, client.InNamespace(job.Namespace), client.MatchingLabelsSelector{Selector: selector})
	if err != nil {
		return "", fmt.Errorf("list the pods of Job %s: %w", job.Name, err)
	}
	var pod *corev1.Pod
	for i := range pods.Items {
		if pod == nil || pod.CreationTimestamp.Before(&pods.Items[i].CreationTimestamp) {
			pod = &pods.Items[i]
		}
	}
	switch {
	case pod == nil:
		return c.LastEvent(ctx, job, "FailedCreate"), nil
	case failed:
		return FailureOf(pod), nil
	case pod.Status.Phase != corev1.PodPending: // the Job retries a pod that crashes, up to its backoffLimit
		return "", nil
	}
	if cause := TroubleOf(pod); cause != "" || PullOf(pod) != "" {
		return cause, nil
	}
	return SetupFailure(ctx, c, pod), nil
}
