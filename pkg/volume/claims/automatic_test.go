package claims_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

func TestTheDefaultClassChoosesOneKindOfVolume(t *testing.T) {
	class := &storagev1.StorageClass{Name: api.AutomaticClass, Provisioner: api.DriverName}
	server := &corev1.Node{Name: "server", Labels: map[string]string{"node-role.kubernetes.io/control-plane": "true"}}
	for _, row := range []struct {
		name, node, key, value, event string
		local                         bool
	}{
		{name: "on a server", node: "server", event: "ProvisioningSucceeded"},
		{name: "on an agent", node: "agent", event: "because its pod is on an agent", local: true},
		{name: "marked", node: "server", key: expendable.Annotation, value: "accepted", event: "because it is marked", local: true},
		{name: "a backup larger than the request", node: "agent", key: "backup", value: "2Gi"},
		{name: "the mark of an earlier claim", node: "server", key: "atoll.dev/local-volume", value: "0 server", event: "ProvisioningSucceeded"},
	} {
		claim, site := newClaim(), volumes{}
		claim.Spec.StorageClassName = &class.Name
		claim.Annotations["volume.kubernetes.io/selected-node"], claim.Annotations[row.key] = row.node, row.value
		client, events := reconcile(t, site, []runtime.Object{claim, server, &corev1.Node{Name: "agent"}}, []runtime.Object{claim, class})
		stored, err := client.CoreV1().PersistentVolumeClaims(claim.Namespace).Get(t.Context(), claim.Name, metav1.GetOptions{})
		if err != nil || claimstatus.LeftToNode(stored) != row.local || (len(site) == 0) != row.local || !strings.Contains(events, row.event) {
			t.Errorf("%s: %d volumes, annotations %v, events %q (%v)", row.name, len(site), stored.Annotations, events, err)
		}
	}
}

func TestASitesOwnDefaultClassStaysTheDefault(t *testing.T) {
	const annotation = "storageclass.kubernetes.io/is-default-class"
	for former, want := range map[string]string{"local-path": "true", "longhorn": ""} {
		client := fake.NewSimpleClientset(&storagev1.StorageClass{Name: former, Annotations: map[string]string{annotation: "true"}})
		if err := claims.EnsureAutomaticClass(t.Context(), client, true); err != nil {
			t.Fatal(err)
		}
		class, err := client.StorageV1().StorageClasses().Get(t.Context(), api.AutomaticClass, metav1.GetOptions{})
		if err != nil || class.Annotations[annotation] != want {
			t.Errorf("beside %s: %v (%v)", former, class, err)
		}
	}
}
