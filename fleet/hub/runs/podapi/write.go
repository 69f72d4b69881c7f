package podapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/storage/names"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/quantity"
)

// maxBodyBytes leaves room for kubectl's copy of a Pod in an annotation.
const maxBodyBytes = 3 * runapi.MaxFileBytes

func (c *call) body() ([]byte, error) {
	data, err := io.ReadAll(http.MaxBytesReader(c.w, c.r.Body, maxBodyBytes))
	if err != nil {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("read the request, which may have %d KiB: %v", maxBodyBytes>>10, err))
	}
	return data, nil
}

// decode reads JSON, YAML or protobuf, and refuses unknown and repeated fields.
func decode[T runtime.Object](data []byte, kind string, into T) error {
	decoder := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	decoded, err := quantity.Decode(decoder, data, new(corev1.SchemeGroupVersion.WithKind(kind)), into)
	if _, ok := decoded.(T); err == nil && !ok {
		err = errors.New("the object has another kind")
	}
	if err != nil {
		return apierrors.NewBadRequest(fmt.Sprintf("read the %s: %v", kind, err))
	}
	return nil
}

func (c *call) dryRun() bool { return c.r.URL.Query().Has("dryRun") }

func (c *call) create() error {
	data, err := c.body()
	if err != nil {
		return err
	}
	return c.createFrom(data)
}

func (c *call) createFrom(data []byte) error {
	var given corev1.Pod
	if err := decode(data, "Pod", &given); err != nil {
		return err
	}
	if (given.Namespace != "" && given.Namespace != c.namespace) || (c.name != "" && given.Name != c.name) {
		return apierrors.NewBadRequest("the Pod's namespace or name differs from that of the request")
	}
	if given.Namespace = c.namespace; given.Name == "" && given.GenerateName != "" {
		given.Name = names.SimpleNameGenerator.GenerateName(given.GenerateName)
	}
	work, problems := runapi.FromPod(&given)
	problems = append(problems, apivalidation.ValidateObjectMeta(&given.ObjectMeta, true, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata"))...)
	if len(problems) > 0 {
		return apierrors.NewInvalid(corev1.SchemeGroupVersion.WithKind("Pod").GroupKind(), given.Name, problems)
	}
	meta := metav1.ObjectMeta{Namespace: given.Namespace, Name: given.Name, GenerateName: given.GenerateName, Labels: given.Labels, Annotations: given.Annotations}
	p, notes, err := c.Runs.CreatePod(c.r.Context(), c.who, &corev1.Pod{ObjectMeta: meta, Spec: given.Spec}, work, c.dryRun())
	if err != nil {
		return err
	}
	for _, note := range notes {
		c.warn(note)
	}
	httpjson.Write(c.w, http.StatusCreated, c.render(p))
	return nil
}

// patch lets kubectl apply create a Pod, and apply the same file again. Any change is refused.
func (c *call) patch() error {
	data, err := c.body()
	if err != nil {
		return err
	}
	apply := strings.HasPrefix(c.r.Header.Get("Content-Type"), string(types.ApplyYAMLPatchType))
	p, err := c.find()
	if apply && apierrors.IsNotFound(err) {
		return c.createFrom(data)
	}
	if err != nil {
		return err
	}
	// Compared as the user sees the Pod, or a viewer could test guesses of its env values.
	current, wanted := c.render(p), &corev1.Pod{}
	if !apply {
		var before []byte
		if before, err = json.Marshal(current); err == nil {
			data, err = strategicpatch.StrategicMergePatch(before, data, wanted)
		}
	}
	if err != nil || decode(data, "Pod", wanted) != nil || !unchanged(current, wanted) {
		return route.Fail(http.StatusMethodNotAllowed, errors.New("a Pod at the hub cannot be changed: delete it, and create another"))
	}
	httpjson.Write(c.w, http.StatusOK, current)
	return nil
}

func unchanged(current, wanted *corev1.Pod) bool {
	a, b := current.DeepCopy(), wanted.DeepCopy()
	if b.Spec.NodeName == "" { // chosen by the hub
		a.Spec.NodeName = ""
	}
	for _, key := range []string{annotationRun, corev1.LastAppliedConfigAnnotation} {
		delete(a.Annotations, key)
		delete(b.Annotations, key)
	}
	same := equality.Semantic.DeepEqual
	return same(a.Spec, b.Spec) && same(a.Labels, b.Labels) && same(a.Annotations, b.Annotations) && len(b.Finalizers)+len(b.OwnerReferences) == 0
}

func (c *call) remove() error {
	data, err := c.body()
	var o metav1.DeleteOptions
	if err == nil && len(data) > 0 {
		err = decode(data, "DeleteOptions", &o)
	}
	if err != nil {
		return err
	}
	p, err := c.find()
	if err != nil {
		return err
	}
	pod, want := c.render(p), ptr.Deref(o.Preconditions, metav1.Preconditions{})
	if ptr.Deref(want.UID, pod.UID) != pod.UID || ptr.Deref(want.ResourceVersion, pod.ResourceVersion) != pod.ResourceVersion {
		return apierrors.NewConflict(corev1.Resource("pods"), c.name, errors.New("the precondition does not hold"))
	}
	force := ptr.Deref(o.GracePeriodSeconds, -1) == 0 || c.r.URL.Query().Get("gracePeriodSeconds") == "0"
	if p, err = c.Runs.DeletePod(c.r.Context(), c.who, p, force, c.dryRun() || len(o.DryRun) > 0); err != nil {
		return err
	}
	if p.Progress.State == runapi.Unknown {
		c.warn("site " + p.Site + " is silent, and stops the Pod when it is back")
	}
	httpjson.Write(c.w, http.StatusOK, c.render(p))
	return nil
}
