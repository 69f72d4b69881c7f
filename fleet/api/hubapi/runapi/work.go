package runapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	maxContainers = 16
	maxRetries    = 20
	// onFailureRetries is Kubernetes' default backoffLimit.
	onFailureRetries = 6
)

// Work is what a site runs. The site creates the pod itself, under a fixed name, because the Job controller may start
// a second pod after a failover even with a backoffLimit of 0.
type Work struct {
	Namespace       string                 `json:"namespace"`
	Template        corev1.PodTemplateSpec `json:"template,omitzero"`
	Retries         int                    `json:"retries,omitempty"`
	DeadlineSeconds int64                  `json:"deadlineSeconds,omitempty"` // for all attempts together
	// Images are those that the site fetches from the hub. The template names them by digest.
	Images      []wire.Image `json:"images,omitempty"`
	OutputBytes int          `json:"outputBytes"`
}

// Containers returns the init containers and the containers of a pod, in the order of their start.
func Containers(spec *corev1.PodSpec) []corev1.Container {
	return slices.Concat(spec.InitContainers, spec.Containers)
}

// refusals collects the fields that a site cannot honour.
type refusals struct{ field.ErrorList }

func (r *refusals) add(isSet bool, path *field.Path, why string) {
	if isSet {
		r.ErrorList = append(r.ErrorList, field.Forbidden(path, why))
	}
}

// FromJob returns a Job's work, or the fields that a run cannot honour.
func FromJob(job *batchv1.Job) (Work, field.ErrorList) {
	const onePod, noPolicy = "a run has one pod at each site", "a run knows only backoffLimit and activeDeadlineSeconds"
	var r refusals
	spec, path := job.Spec.DeepCopy(), field.NewPath("spec")
	w := Work{
		Namespace: cmp.Or(job.Namespace, metav1.NamespaceDefault), Template: spec.Template,
		DeadlineSeconds: ptr.Deref(spec.ActiveDeadlineSeconds, 0),
	}
	pod, podPath := &w.Template.Spec, path.Child("template", "spec")
	if pod.RestartPolicy == corev1.RestartPolicyOnFailure {
		w.Retries = onFailureRetries
	}
	if spec.BackoffLimit != nil {
		w.Retries = int(*spec.BackoffLimit)
	}
	r.add(w.Retries < 0 || w.Retries > maxRetries, path.Child("backoffLimit"), fmt.Sprintf("must be between 0 and %d", maxRetries))
	r.add(ptr.Deref(spec.ActiveDeadlineSeconds, 1) < 1 || w.DeadlineSeconds > int64(MaxExpiry.Seconds()),
		path.Child("activeDeadlineSeconds"), "must be between 1 second and 14 days")
	r.add(ptr.Deref(spec.Parallelism, 1) != 1, path.Child("parallelism"), onePod)
	r.add(ptr.Deref(spec.Completions, 1) != 1, path.Child("completions"), onePod)
	r.add(ptr.Deref(spec.CompletionMode, batchv1.NonIndexedCompletion) != batchv1.NonIndexedCompletion, path.Child("completionMode"), onePod)
	r.add(spec.PodFailurePolicy != nil, path.Child("podFailurePolicy"), noPolicy)
	r.add(spec.SuccessPolicy != nil, path.Child("successPolicy"), noPolicy)
	r.add(spec.BackoffLimitPerIndex != nil, path.Child("backoffLimitPerIndex"), noPolicy)
	r.add(spec.MaxFailedIndexes != nil, path.Child("maxFailedIndexes"), noPolicy)
	r.add(ptr.Deref(spec.Suspend, false), path.Child("suspend"), "nothing could resume the Job")
	r.add(spec.Selector != nil, path.Child("selector"), "a run finds its pod by name")
	r.add(spec.ManagedBy != nil, path.Child("managedBy"), "the site's agent manages a run")
	r.add(pod.RestartPolicy == corev1.RestartPolicyAlways, podPath.Child("restartPolicy"), "use Never or OnFailure")
	r.check(&w, podPath)
	return w, r.ErrorList
}

// FromPod returns the work of a Pod at the hub, or the fields that a site cannot honour. nodeName and nodeSelector
// choose the site, so the work has neither.
func FromPod(pod *corev1.Pod) (Work, field.ErrorList) {
	const placement = "a Pod at the hub is placed by nodeName or nodeSelector alone"
	var r refusals
	meta := metav1.ObjectMeta{Labels: pod.Labels, Annotations: pod.Annotations}
	w := Work{Namespace: pod.Namespace, Template: *(&corev1.PodTemplateSpec{ObjectMeta: meta, Spec: pod.Spec}).DeepCopy()}
	delete(w.Template.Annotations, corev1.LastAppliedConfigAnnotation)
	spec, path := &w.Template.Spec, field.NewPath("spec")
	r.add(spec.RestartPolicy != corev1.RestartPolicyNever, path.Child("restartPolicy"),
		"a Pod at the hub runs once: set Never, as kubectl run --restart=Never does")
	r.add(spec.NodeName == "" && len(spec.NodeSelector) == 0, path.Child("nodeName"),
		"the hub has no scheduler: name a site here, or give its labels in nodeSelector")
	r.add(spec.Affinity != nil, path.Child("affinity"), placement)
	r.add(len(spec.TopologySpreadConstraints) > 0, path.Child("topologySpreadConstraints"), placement)
	r.add(spec.SchedulerName != "" && spec.SchedulerName != corev1.DefaultSchedulerName, path.Child("schedulerName"), placement)
	r.add(len(pod.Finalizers) > 0, field.NewPath("metadata", "finalizers"), "nothing could remove them from a Pod at the hub")
	r.add(len(pod.OwnerReferences) > 0, field.NewPath("metadata", "ownerReferences"), "no controller manages a Pod at the hub")
	spec.NodeName, spec.NodeSelector = "", nil
	r.check(&w, path)
	return w, r.ErrorList
}

// check has the rules that Jobs and Pods share. The site's API server validates the rest.
func (r *refusals) check(w *Work, path *field.Path) {
	spec := &w.Template.Spec
	spec.RestartPolicy = corev1.RestartPolicyNever
	problems := validation.IsDNS1123Label(w.Namespace)
	r.add(len(problems) > 0, field.NewPath("metadata", "namespace"), strings.Join(problems, "; "))
	r.add(len(spec.Containers) == 0 || len(Containers(spec)) > maxContainers, path.Child("containers"),
		fmt.Sprintf("a run has between 1 and %d containers", maxContainers))
	r.add(len(spec.SchedulingGates) > 0, path.Child("schedulingGates"), "nothing would remove them")
	r.add(len(spec.EphemeralContainers) > 0, path.Child("ephemeralContainers"), "a new pod cannot have them")
	for _, list := range []struct {
		name       string
		containers []corev1.Container
	}{{"initContainers", spec.InitContainers}, {"containers", spec.Containers}} {
		for i, c := range list.containers {
			at := path.Child(list.name).Index(i)
			r.add(c.Image == "" || len(c.Image) > wire.MaxImageReference, at.Child("image"), "must name an image")
			r.add(c.Stdin, at.Child("stdin"), "nobody can attach to a run: use remote kubectl for interactive work")
		}
	}
	encoded, err := json.Marshal(w.Template)
	r.add(err != nil || len(encoded) > MaxFileBytes, path, fmt.Sprintf("a run's pod may have %d KiB", MaxFileBytes>>10))
}
