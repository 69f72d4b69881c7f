package sessions

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/session"
)

func TestWhoMayDoWhatWithBackups(t *testing.T) {
	north := &metav1.LabelSelector{MatchLabels: map[string]string{"region": "north"}}
	const all = "list restores now verify restore replace undo discard"
	for name, row := range map[string]struct {
		grant      api.GrantSpec
		capability int
		want       string
	}{
		"a viewer":           {api.GrantSpec{Role: "viewer"}, wire.Capability, "list restores"},
		"an operator":        {api.GrantSpec{Role: "operator"}, wire.Capability, "list restores now verify"},
		"an administrator":   {api.GrantSpec{Role: "admin"}, wire.Capability, "list restores now verify"},
		"the right restore":  {api.GrantSpec{Role: "viewer", Sessions: []string{"restore"}}, wire.Capability, all},
		"the right shell":    {api.GrantSpec{Role: "admin", Sessions: []string{"shell"}}, wire.Capability, all + " shell"},
		"at other sites":     {api.GrantSpec{Role: "admin", Sessions: []string{"restore"}, Selector: north}, wire.Capability, ""},
		"the release before": {api.GrantSpec{Role: "admin", Sessions: []string{"restore"}}, wire.OldestCapability, ""},
	} {
		rules := access.NewRules(nil)
		row.grant.Subjects = []api.Subject{{Name: "ann"}}
		rules.Set([]api.Grant{{Spec: row.grant}})
		s := New(Config{Rules: rules, Site: func(string) (*api.Site, bool) {
			return &api.Site{Status: api.SiteStatus{Capability: row.capability}}, true
		}})
		var allowed []string
		for operation := range strings.FieldsSeq(all + " open choose shell") {
			// A client may name any kind.
			for _, kind := range []session.Kind{session.Backups, session.Restore, session.Shell} {
				r := session.Request{Kind: kind, Reason: "test", For: time.Minute, Backup: command.Request{Operation: operation}}
				if operation == "shell" {
					r.Node = "n1"
				}
				if r.Check() == nil && s.authorize(&user.DefaultInfo{Name: "ann"}, "a", r) == nil {
					allowed = append(allowed, operation)
				}
			}
		}
		if got := strings.Join(allowed, " "); got != row.want {
			t.Errorf("%s may %q, want %q", name, got, row.want)
		}
	}
}
