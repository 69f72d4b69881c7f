package controllers

import (
	"errors"
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/contract/need"
)

func TestOnlyADisplacedPodStopsCountingForItsJob(t *testing.T) {
	const other = "example.com/other"
	ofJob := func(p *corev1.Pod) {
		p.OwnerReferences[0].Kind, p.Labels[need.Label], p.Status.Phase = "Job", "false", corev1.PodRunning
		p.Finalizers = []string{other, batchv1.JobTrackingFinalizer}
	}
	denied := apierrors.NewForbidden(corev1.Resource("pods"), "report", errors.New("a webhook denied the request"))
	realNow := time.Now()
	for _, refusal := range []error{nil, denied} {
		simulate(t, func(t *testing.T) {
			// The scheduler logs the refusal, and the rate limit of that log counts from the real start of the process.
			time.Sleep(time.Until(realNow))
			client := fakeSite("", labelled("till", "true"), replica("till", ""), replica("db", "n2", withClaim),
				replica("report", "n3", ofJob))
			client.PrependReactor("delete", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
				object, err := client.Tracker().Get(action.GetResource(), "shop", "report")
				if err != nil || slices.Contains(object.(*corev1.Pod).Finalizers, batchv1.JobTrackingFinalizer) {
					t.Errorf("the Job controller would count the deletion as a failure: %v", err)
				}
				return true, nil, refusal
			})
			got := displaced(startScheduler(t, client))
			pod, err := client.CoreV1().Pods("shop").Get(t.Context(), "report", metav1.GetOptions{})
			must(t, err)
			counts := slices.Contains(pod.Finalizers, batchv1.JobTrackingFinalizer)
			if got != "report" || counts != (refusal != nil) || !slices.Contains(pod.Finalizers, other) {
				t.Errorf("refusal %v: displaced %q, which has the finalizers %v", refusal, got, pod.Finalizers)
			}
		})
	}
}
