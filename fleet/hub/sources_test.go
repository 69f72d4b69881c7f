package hub_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
)

// A second source runs nowhere. Whoever makes one is told so, and not that it is ready.
func TestASecondSourceSaysThatItIsNotReleased(t *testing.T) {
	sources := shared.objects.Resource(api.GroupVersion.WithResource("sources"))
	for name, spec := range map[string]map[string]any{
		"second-hosted":  {"type": "Hosted"},
		"second-archive": {"type": "Archive", "url": "https://127.0.0.1:1/x.tgz", "checksum": fmt.Sprintf("sha256:%064d", 0)},
	} {
		o := &unstructured.Unstructured{Object: map[string]any{"apiVersion": api.GroupVersion.String(), "kind": "Source", "metadata": map[string]any{"name": name}, "spec": spec}}
		if _, err := sources.Create(t.Context(), o, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, name, func() string {
			o, err := sources.Get(t.Context(), name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			state, _, _ := unstructured.NestedString(o.Object, "status", "state")
			message, _, _ := unstructured.NestedString(o.Object, "status", "message")
			if state != "NotReleased" || message == "" {
				return fmt.Sprint(o.Object["status"])
			}
			return ""
		})
	}
}

// A role that names a source opens that repository, and no other.
func TestPermissionByRepository(t *testing.T) {
	admin(t, http.MethodPost, "/apis/"+api.GroupVersion.String()+"/sources", map[string]any{
		"apiVersion": api.GroupVersion.String(), "kind": "Source", "metadata": map[string]any{"name": "team"}, "spec": map[string]any{"type": "Hosted"},
	}, nil)
	_, err := shared.kube.RbacV1().ClusterRoles().Create(t.Context(), &rbacv1.ClusterRole{
		ObjectMeta: metav1.ObjectMeta{Name: "team"},
		Rules:      []rbacv1.PolicyRule{{APIGroups: []string{api.GroupName}, Resources: []string{"sources/git"}, ResourceNames: []string{"team"}, Verbs: []string{"get", "update"}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	own, c := userURL(t, "team-tom", "team", "team"), newClone(t)
	c.commit("notes", map[string]string{"notes.txt": "ours"})
	eventually(t, "a push to the team's repository", func() string {
		_, err := c.try("push", own, "main")
		return why(err)
	})
	c.git("fetch", own, "main")
	other := strings.TrimSuffix(own, "team") + "fleet"
	for _, args := range [][]string{{"ls-remote", other}, {"push", other, "main:refs/heads/team"}} {
		if out, err := c.try(args...); err == nil || !strings.Contains(out, "error: 403") {
			t.Errorf("%s of the fleet's: %v\n%s", args[0], err, out)
		}
	}
}
