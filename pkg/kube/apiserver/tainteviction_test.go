package apiserver_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/pkg/security/pki"
)

// checkTaintEviction makes the requests of upstream's controller. It shares a site, since a process has one API server.
func (s *site) checkTaintEviction(t *testing.T) {
	ctx, p, core := t.Context(), pki.PathsIn(s.dir), s.admin.CoreV1()
	controller, err := kubernetes.NewForConfig(&rest.Config{
		Host: s.url, QPS: -1, TLSClientConfig: rest.TLSClientConfig{CAFile: p.ServerCA.Cert, CertFile: p.Admin, KeyFile: p.Admin},
		Impersonate: rest.ImpersonationConfig{UserName: "system:serviceaccount:kube-system:node-controller"},
	})
	must(t, err)
	_, err = core.ServiceAccounts("default").Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{})
	must(t, err)
	for name, effect := range map[string]corev1.TaintEffect{"dead": corev1.TaintEffectNoExecute, "alive": corev1.TaintEffectNoSchedule} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: "k", Effect: effect}}}}
		_, err = core.Nodes().Create(ctx, node, metav1.CreateOptions{})
		must(t, err)
	}
	pods := controller.CoreV1().Pods("default")
	for node, spared := range map[string]bool{"dead": false, "removed": false, "alive": true, "": true} {
		name := "db-" + node + "0"
		_, err = core.Pods("default").Create(ctx, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "db", Image: "db"}}},
		}, metav1.CreateOptions{})
		must(t, err)
		set := func(condition, status string) error {
			patch := `{"status":{"conditions":[{"type":"` + condition + `","status":"` + status + `"}]}}`
			_, err := pods.Patch(ctx, name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status")
			return err
		}
		must(t, set("Ready", "False"))
		for _, err := range []error{set("DisruptionTarget", "True"), pods.Delete(ctx, name, metav1.DeleteOptions{})} {
			if (spared && !apierrors.IsConflict(err)) || (!spared && err != nil) {
				t.Errorf("a pod on node %q: %v", node, err)
			}
		}
		must(t, core.Pods("default").Delete(ctx, name, metav1.DeleteOptions{}))
	}
}
