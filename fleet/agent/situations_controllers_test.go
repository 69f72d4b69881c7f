package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
)

// fakeControllers write the status that nodes and upstream's controllers would bring about, in the situations' namespaces.
type fakeControllers struct {
	mu   sync.Mutex
	jobs map[types.UID]string // namespace/name
}

func startFakeControllers(t *testing.T, api *siteAPI) *fakeControllers {
	c, factory := &fakeControllers{jobs: map[types.UID]string{}}, dynamicinformer.NewDynamicSharedInformerFactory(api.dynamic, 0)
	for _, name := range []string{
		"deployments.v1.apps", "statefulsets.v1.apps", "daemonsets.v1.apps", "jobs.v1.batch", "ingresses.v1.networking.k8s.io",
		"pods.v1.", "services.v1.", "persistentvolumeclaims.v1.",
	} {
		resource, _ := schema.ParseResourceArg(name)
		see := func(object any) {
			o := object.(*unstructured.Unstructured)
			if strings.HasPrefix(o.GetNamespace(), situationPrefix) {
				c.reconcile(t.Context(), api.dynamic.Resource(*resource).Namespace(o.GetNamespace()), o)
			}
		}
		handler := cache.ResourceEventHandlerFuncs{AddFunc: see, UpdateFunc: func(_, object any) { see(object) }}
		checktest.Must(factory.ForResource(*resource).Informer().AddEventHandler(handler))
	}
	factory.Start(t.Context().Done())
	t.Cleanup(factory.Shutdown)
	return c
}

// reconcile ignores errors: an object that has changed meanwhile comes again.
func (c *fakeControllers) reconcile(ctx context.Context, client dynamic.ResourceInterface, o *unstructured.Unstructured) {
	options := metav1.PatchOptions{FieldManager: "kube-controller-manager"}
	if o.GetKind() == "Job" {
		c.mu.Lock()
		c.jobs[o.GetUID()] = o.GetNamespace() + "/" + o.GetName()
		c.mu.Unlock()
	}
	if i := slices.Index(o.GetFinalizers(), "kubernetes.io/pvc-protection"); i >= 0 && o.GetDeletionTimestamp() != nil {
		o = o.DeepCopy()
		o.SetFinalizers(slices.Delete(o.GetFinalizers(), i, i+1))
		_, _ = client.Update(ctx, o, metav1.UpdateOptions{FieldManager: options.FieldManager})
		return
	}
	if status := statusFor(o); status != "" && o.GetAnnotations()["test/status"] != "manual" {
		patch := fmt.Sprintf("{metadata: {resourceVersion: %q}, status: {%s}}", o.GetResourceVersion(), status)
		_, _ = client.Patch(ctx, o.GetName(), types.MergePatchType, checktest.Must(yaml.YAMLToJSON([]byte(patch))), options, "status")
	}
}

func statusFor(o *unstructured.Unstructured) string {
	text := func(path ...string) string { s, _, _ := unstructured.NestedString(o.Object, path...); return s }
	replicas, _, _ := unstructured.NestedInt64(o.Object, "spec", "replicas")
	counts := fmt.Sprintf("observedGeneration: %d, replicas: %d, readyReplicas: %[2]d, updatedReplicas: %[2]d, availableReplicas: %[2]d", o.GetGeneration(), replicas)
	suspended, _, _ := unstructured.NestedBool(o.Object, "spec", "suspend")
	now := time.Now().UTC().Format(time.RFC3339)
	switch kind := o.GetKind(); {
	case kind == "Deployment":
		return counts + `, conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: NewReplicaSetAvailable}]`
	case kind == "StatefulSet":
		return counts + fmt.Sprint(", currentRevision: a, updateRevision: a, currentReplicas: ", replicas)
	case kind == "DaemonSet":
		return fmt.Sprint("desiredNumberScheduled: 1, currentNumberScheduled: 1, updatedNumberScheduled: 1, numberAvailable: 1, numberReady: 1, ",
			"observedGeneration: ", o.GetGeneration())
	case kind == "Pod":
		return `phase: Running, conditions: [{type: Ready, status: "True"}]`
	case kind == "PersistentVolumeClaim":
		return fmt.Sprintf("phase: Bound, capacity: {storage: %q}", text("spec", "resources", "requests", "storage"))
	case kind == "Ingress", kind == "Service" && text("spec", "type") == "LoadBalancer":
		return "loadBalancer: {ingress: [{ip: 192.0.2.7}]}"
	case kind != "Job", suspended, text("status", "startTime") != "":
		return ""
	case o.GetAnnotations()["test/status"] == "failed":
		return fmt.Sprintf(`startTime: %q, failed: 1, conditions: [{type: FailureTarget, status: "True"}, {type: Failed, status: "True"}]`, now)
	}
	return fmt.Sprintf(`startTime: %q, completionTime: %[1]q, succeeded: 1, `+
		`conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]`, now)
}

func (c *fakeControllers) runs(namespace, job string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.jobs {
		if name == namespace+"/"+job {
			n++
		}
	}
	return n
}
