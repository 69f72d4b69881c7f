package access_test

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
)

func TestOnlyAGrantThatListsASessionAllowsIt(t *testing.T) {
	ann, south := []api.Subject{{Kind: "User", Name: "ann"}}, labels.Set{"region": "south"}
	rules := access.NewRules(func(user.Info, access.Role) bool { return true })
	rules.Set([]api.Grant{
		{Spec: api.GrantSpec{Subjects: ann, Role: "admin"}},
		{Spec: api.GrantSpec{Subjects: ann, Role: "operator", Sessions: []string{"tunnel", "shell"}, Selector: &metav1.LabelSelector{MatchLabels: south}}},
		{Spec: api.GrantSpec{Subjects: []api.Subject{{Kind: "Group", Name: "support"}}, Role: "admin", Sessions: []string{"shell"}}},
	})
	for name, row := range map[string]struct {
		who   user.DefaultInfo
		right string
		site  labels.Set
		want  bool
	}{
		"listed":                  {user.DefaultInfo{Name: "ann"}, "tunnel", south, true},
		"another site":            {user.DefaultInfo{Name: "ann"}, "tunnel", nil, false},
		"not listed":              {user.DefaultInfo{Name: "ann"}, "reboot", south, false},
		"the role of another one": {user.DefaultInfo{Name: "ann"}, "shell", south, false},
		"by a group":              {user.DefaultInfo{Name: "bob", Groups: []string{"support"}}, "shell", nil, true},
		"shell includes recover":  {user.DefaultInfo{Name: "bob", Groups: []string{"support"}}, "recover", nil, true},
		"but no reboot":           {user.DefaultInfo{Name: "bob", Groups: []string{"support"}}, "reboot", nil, false},
		"recover as an operator":  {user.DefaultInfo{Name: "ann"}, "recover", south, false},
		"an admin by RBAC":        {user.DefaultInfo{Name: "bob"}, "shell", nil, false},
		"system:masters":          {user.DefaultInfo{Name: "root", Groups: []string{user.SystemPrivilegedGroup}}, "shell", nil, false},
	} {
		if got := rules.AllowsSession(&row.who, row.right, row.site); got != row.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
