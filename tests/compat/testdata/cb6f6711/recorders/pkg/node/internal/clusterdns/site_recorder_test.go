package clusterdns

import (
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	node, nodes := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n2"}}, cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	recorder.Must(t, nodes.Add(node))
	r := Resolvers{NodeName: "n2", ResolvConf: filepath.Join(t.TempDir(), "resolv.conf"), Nodes: listers.NewNodeLister(nodes), Client: fake.NewSimpleClientset(node)}
	recorder.Must(t, os.WriteFile(r.ResolvConf, []byte("nameserver 192.0.2.53\nsearch shop.example\n"), 0o600))
	recorder.Must(t, r.publish(t.Context()))
	recorder.SaveJSON(t, "site/resolvers.json", recorder.Value(r.Client.CoreV1().Nodes().Get(t.Context(), "n2", metav1.GetOptions{}))(t))
}
