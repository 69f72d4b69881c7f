package hub_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// kubectl sends JSON. Who wants to stay out of the log would not.
func TestAnApplyInYAMLIsAudited(t *testing.T) {
	const path = "/apis/rbac.authorization.k8s.io/v1/clusterroles/unseen?fieldManager=test"
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, shared.url+path, strings.NewReader("apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: unseen}\n"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/apply-patch+yaml")
	answer, err := shared.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if body := bodyOf(t, answer); answer.StatusCode >= 300 {
		t.Fatal(body)
	}
	eventually(t, "the audit log", func() string {
		if log, _ := os.ReadFile(filepath.Join(shared.dir, "audit.log")); !strings.Contains(string(log), `"kind":"ClusterRole","metadata":{"name":"unseen"}`) {
			return "it does not have the patch"
		}
		return ""
	})
}
