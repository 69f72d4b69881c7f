package hub_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/checktest"
)

// awaitFleetCommand repeats a command until it prints a text, because the authorizer learns of a change a moment later.
func awaitFleetCommand(t *testing.T, p *person, line, want string) {
	t.Helper()
	eventually(t, line+" printing "+want, func() string {
		if out := fleetCommand(t, p, line); !strings.Contains(out, want) {
			return "the output is: " + out
		}
		return ""
	})
}

func TestHubRoles(t *testing.T) {
	root, bob := signIn(t, "roles-root", "atoll-fleet-admin"), &person{t: t}
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: "roles/bob", Groups: []string{"roles-ops"}}, &bob.token)
	expect := func(p *person, line, want string) {
		t.Helper()
		expectPatterns(t, fleetCommand(t, p, line), want)
	}
	for range 2 {
		expect(root, "user grant roles/bob --role atoll-fleet-editor", "^roles/bob has the role atoll-fleet-editor\n$")
	}
	expect(root, "user grant --of-group roles-ops --role atoll-fleet-reviewer", "has the role")
	expect(bob, "whoami", "atoll-fleet-editor at the hub\natoll-fleet-reviewer at the hub\n")
	awaitFleetCommand(t, bob, "token list", "EXPIRES")
	expect(root, "user roles", `user:roles/bob +atoll-fleet-editor +hub`)
	if out := fleetCommand(t, root, "user grants"); strings.Contains(out, "roles/bob") {
		t.Errorf("the list of grants has a binding:\n%s", out)
	}

	expect(bob, "user grant roles/bob --role atoll-fleet-admin", "may not list usertokens")
	expect(bob, "user revoke roles-root --role atoll-fleet-admin", "may not create usertokens")
	expect(root, "user grant roles/bob --role system:monitoring", "does not hold the role")
	expect(root, "user grant roles/bob --role atoll-fleet-viewer --sites region=south", "--sites does not go with")
	expect(root, "user grant --of-group system:unauthenticated --role atoll-fleet-viewer", "reserved")
	for _, b := range []hubapi.RoleBinding{
		{Subject: api.Subject{Kind: "User", Name: "roles/bob"}, Role: "cluster-admin"},
		{Subject: api.Subject{Kind: "Group", Name: "system:authenticated"}, Role: "atoll-fleet-viewer"},
		{Subject: api.Subject{Kind: "ServiceAccount", Name: "a"}, Role: "atoll-fleet-viewer"},
	} {
		if code, body := call(t, shared.http, "", http.MethodPost, "/v1/role-bindings", b); code != http.StatusBadRequest {
			t.Errorf("%v: %d %s", b, code, body)
		}
	}

	// A grant for sites gives nothing at the hub, and limits what a hub role can pass on.
	expect(root, "user revoke roles/bob", "keeps atoll-fleet-editor")
	expect(root, "user revoke roles/bob --role atoll-fleet-editor", "no longer has")
	expect(root, "user revoke roles/bob --role atoll-fleet-editor", "does not have the role")
	expect(root, "user grant roles/bob --role admin", "made")
	expect(root, "user grant roles/bob --role operator", "made")
	awaitFleetCommand(t, bob, "whoami", "admin at all sites")
	expect(bob, "user grant roles/bob --role atoll-fleet-viewer", "may not list usertokens")
	expect(root, "user revoke roles/bob --role admin", "^grant user-roles-bob-admin revoked\n$")
	awaitFleetCommand(t, bob, "whoami", "operator at all sites")
	expect(root, "user grant roles/bob --role atoll-fleet-admin", "has the role")
	awaitFleetCommand(t, bob, "user grant roles-root --role atoll-fleet-admin", "does not hold the role")
	expect(root, "user revoke roles/bob", "would have the role atoll-fleet-reviewer of group:roles-ops at all sites")
	expect(root, "user revoke --of-group roles-ops --role atoll-fleet-reviewer", "no longer has")
	expect(root, "user revoke roles/bob", "role atoll-fleet-admin revoked too")
}

func TestRevokeKeepsABindingsOtherSubjects(t *testing.T) {
	bindings := shared.kube.RbacV1().ClusterRoleBindings()
	checktest.Must(bindings.Create(t.Context(), &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "by-hand"}, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "system:monitoring"},
		Subjects: []rbacv1.Subject{{Kind: "User", Name: "twin"}, {Kind: "Group", Name: "twin"}},
	}, metav1.CreateOptions{}))
	b := hubapi.RoleBinding{Subject: api.Subject{Kind: "User", Name: "twin"}, Role: "system:monitoring"}
	admin(t, http.MethodPost, "/v1/role-bindings", b, nil)
	admin(t, http.MethodPost, "/v1/role-bindings/revoke", b, nil)
	_, list := call(t, shared.http, "", http.MethodGet, "/v1/role-bindings", nil)
	left := checktest.Must(bindings.Get(t.Context(), "by-hand", metav1.GetOptions{})).Subjects
	if len(left) != 1 || left[0].Kind != "Group" || strings.Count(list, `"twin"`) != 1 {
		t.Errorf("the binding has %v, and the list is %s", left, list)
	}
}

func TestLoginKey(t *testing.T) {
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("ATOLL_FLEET_KUBECONFIG", "")
	run := func(input, line string) (out, errs string) {
		var o, e strings.Builder
		cli.Main(t.Context(), cli.Streams{In: strings.NewReader(input), Out: &o, Err: &e}, strings.Fields("atoll fleet "+line))
		return o.String(), e.String()
	}
	asRoot := " --kubeconfig " + filepath.Join(shared.dir, "admin.kubeconfig")
	token, said := run("", "user create key-script"+asRoot)
	expectPatterns(t, token, `^atollu_\w+\n$`)
	expectPatterns(t, said, "^The token of key-script is shown only once.\n$")

	key, _ := run("", "user create --login-key --role atoll-fleet-viewer key-ann"+asRoot)
	_, said = run(key[:len(key)-3], "login")
	expectPatterns(t, said, "cut off")
	_, said = run(key, "login")
	expectPatterns(t, said, "logged in to "+shared.url+" as key-ann")
	ca := string(checktest.Must(os.ReadFile(filepath.Join(home, "atoll", "hub-ca.crt"))))
	if !strings.Contains(ca, string(shared.config.CAData)) || !strings.Contains(ca, string(shared.balancer)) {
		t.Errorf("the saved CAs lack the hub's or the load balancer's:\n%s", ca)
	}

	admin(t, http.MethodDelete, "/v1/user-tokens/"+strings.Split(strings.Split(key, ".")[2], "_")[1], nil, nil)
	_, said = run(key, "login")
	expectPatterns(t, said, "expired or deleted")
	_, said = run("", "clone "+filepath.Join(home, "fleet"))
	expectPatterns(t, said, "expired or deleted")
}
