package expendable

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	appsclient "k8s.io/client-go/kubernetes/typed/apps/v1"
	"k8s.io/client-go/rest"
)

func ownedBy(apiVersion, name string) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: apiVersion, Name: name, Controller: new(true)}}
}

func TestOnlyAStatefulSetThatAnOperatorReplicatesStaysLocal(t *testing.T) {
	for _, row := range []struct {
		operator string
		replicas int32
		local    bool
	}{{"k8s.mariadb.com/v1alpha1", 3, true}, {"k8s.mariadb.com/v1alpha1", 1, false}, {"monitoring.coreos.com/v1", 3, false}} {
		set := workload{
			meta:      &metav1.ObjectMeta{Name: "db", OwnerReferences: ownedBy(row.operator, "db")},
			templates: []corev1.PersistentVolumeClaim{{Name: "data"}}, replicas: row.replicas,
		}
		if reason := whyLocal(&corev1.PersistentVolumeClaim{Name: "data-db-0"}, []workload{set}); (reason != "") != row.local {
			t.Errorf("%+v: %q", row, reason)
		}
	}
}

func TestALoneInstanceOfCloudNativePGIsReplicated(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body := "{}"
		if instances, ok := strings.CutPrefix(r.URL.Path, "/apis/postgresql.cnpg.io/v1/namespaces/shop/clusters/"); ok {
			body = fmt.Sprintf(`{"spec": {"instances": %s}}`, instances)
		}
		_, _ = fmt.Fprint(w, body)
	}))
	defer server.Close()
	reader := Reader{Apps: appsclient.NewForConfigOrDie(&rest.Config{Host: server.URL})}
	for instances, local := range map[string]bool{"1": false, "3": true} {
		claim := &corev1.PersistentVolumeClaim{Namespace: "shop", OwnerReferences: ownedBy("postgresql.cnpg.io/v1", instances)}
		if reason, err := reader.StaysLocal(t.Context(), claim); err != nil || (reason != "") != local {
			t.Errorf("%s instances: %q, %v", instances, reason, err)
		}
	}
}
