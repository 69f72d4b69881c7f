package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	kubejson "k8s.io/apimachinery/pkg/runtime/serializer/json"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

const tryJob = "`kubectl create job NAME --image IMAGE --dry-run=client -o yaml` prints a Job to start from"

// ReadJob reads the file of a one-off run as a plan reads a manifest. Errors: repo.Findings.
func ReadJob(file string, data []byte) (*batchv1.Job, error) {
	if len(data) > runapi.MaxFileBytes {
		return nil, repo.Findings{{File: file, Text: fmt.Sprintf("is larger than %d KiB", runapi.MaxFileBytes>>10), Try: "move its data into the image"}}
	}
	objects, findings := parseObjects(file, data)
	if len(findings) > 0 {
		for i := range findings {
			if try := findings[i].Try; try == tryObject || try == tryTypeMeta { // a run has no app
				findings[i].Try = tryJob
			}
		}
		return nil, findings
	}
	if len(objects) != 1 {
		return nil, repo.Findings{{File: file, Text: fmt.Sprintf("has %d objects, and a run takes exactly one Job", len(objects)), Try: tryJob}}
	}
	o := objects[0]
	if version := textAt(o.data, "apiVersion"); version != "batch/v1" || o.kind() != "Job" {
		return nil, repo.Findings{o.finding([]string{"kind"}, fmt.Sprintf("is %s of %s, and a run takes a Job of batch/v1", o.kind(), version), tryJob)}
	}
	job, err := decodeJob(o)
	if err != nil {
		return nil, err
	}
	return job, checkRun(o, job)
}

// decodeJob asks the schema only to explain a Job that does not decode. The schema also has rules for applied objects,
// such as a fixed name and no variable twice, which a run does not need.
func decodeJob(o *object) (*batchv1.Job, error) {
	kinds, err := schema.Version("")
	if err != nil {
		return nil, err
	}
	(&work{kinds: kinds}).settleBooleans(&variant{}, o)
	job, scheme := &batchv1.Job{}, runtime.NewScheme()
	scheme.AddKnownTypes(batchv1.SchemeGroupVersion, job)
	strict := kubejson.NewSerializerWithOptions(kubejson.DefaultMetaFactory, scheme, scheme, kubejson.SerializerOptions{Strict: true})
	text, err := json.Marshal(o.data)
	if err == nil {
		_, err = quantity.Decode(strict, text, nil, job)
	}
	if err == nil {
		return job, nil
	}
	var findings repo.Findings
	for _, p := range kinds.Check(o.data) {
		if p.Key() != "metadata.name" || o.metadata()["name"] != nil {
			findings = append(findings, o.finding(p.Path, p.Text, p.Try))
		}
	}
	if len(findings) == 0 {
		findings = append(findings, o.finding(nil, err.Error(), "give each key a value of its type"))
	}
	return nil, findings
}

// checkRun reports the fields that a run cannot honour, and then what every site's API server would say of the pod.
func checkRun(o *object, job *batchv1.Job) error {
	var findings repo.Findings
	run, refusals := runapi.FromJob(job)
	for _, e := range refusals {
		path := strings.FieldsFunc(e.Field, func(r rune) bool { return strings.ContainsRune(".[]", r) })
		findings = append(findings, o.finding(path, e.Detail, "remove or change this field"))
	}
	if len(findings) > 0 {
		return findings
	}
	pod := &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Namespace: run.Namespace, Name: "run", Labels: run.Template.Labels, Annotations: run.Template.Annotations},
		Spec:       run.Template.Spec,
	}
	pod.Spec.ServiceAccountName = cmp.Or(pod.Spec.ServiceAccountName, "default") // as admission does before validation
	manifest, err := runtime.DefaultUnstructuredConverter.ToUnstructured(pod)
	if err != nil {
		return fmt.Errorf("check the Job's pod: %w", err)
	}
	problems, _ := dryrun.New().Create(manifest)
	for _, p := range problems {
		findings = append(findings, o.finding(slices.Concat([]string{"spec", "template"}, p.Path), p.Text, p.Try))
	}
	return findings.Err()
}
