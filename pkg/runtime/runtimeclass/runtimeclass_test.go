package runtimeclass_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/runtime/runtimeclass"
)

func TestController(t *testing.T) {
	for name, c := range map[string]struct{ reported, existing, want string }{
		"a site without the runtime gets no class": {reported: "runc"},
		"a node with the runtime brings the class": {reported: "nvidia", want: "nvidia"},
		"the owner's class stays":                  {reported: "nvidia", existing: "nvidia-cdi", want: "nvidia-cdi"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := fake.NewClientset(&corev1.Node{Status: corev1.NodeStatus{RuntimeHandlers: []corev1.NodeRuntimeHandler{{Name: c.reported}}}})
				if c.existing != "" {
					checktest.NoError(t, client.Tracker().Add(&nodev1.RuntimeClass{ObjectMeta: metav1.ObjectMeta{Name: "nvidia"}, Handler: c.existing}))
				}
				nodes, classes := informers.NewSharedInformerFactory(client, 0).Core().V1().Nodes().Informer(), client.NodeV1().RuntimeClasses()
				go nodes.RunWithContext(t.Context())
				go func() {
					_ = runtimeclass.Controller("nvidia", nodes, classes, slog.Default()).Run(t.Context(), func() {})
				}()
				time.Sleep(time.Minute)
				got := ""
				for _, class := range checktest.Must(classes.List(t.Context(), metav1.ListOptions{})).Items {
					got += class.Handler
				}
				if got != c.want {
					t.Errorf("the handler is %q, want %q", got, c.want)
				}
			})
		})
	}
}
