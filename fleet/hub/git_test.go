package hub_test

import (
	"strings"
	"testing"
)

// Who sees all sites clones, and who administers all of them pushes, by a grant alone.
func TestGrantsHoldForGit(t *testing.T) {
	c := newClone(t)
	c.commit("a note", map[string]string{"NOTES.md": "nothing yet\n"})
	for _, row := range []struct {
		name, role, region string
		clones, pushes     bool
	}{
		{"git-viewer", "viewer", "", true, false},
		{"git-operator", "operator", "", true, false},
		{"git-admin", "admin", "", true, true},
		{"git-admin-of-some", "admin", "south", false, false},
	} {
		token := userToken(t, row.name, row.role, row.region).Token
		address := strings.Replace(shared.url, "://", "://"+row.name+":"+token+"@", 1) + "/git/fleet"
		if out, err := c.try("clone", address, t.TempDir()); (err == nil) != row.clones {
			t.Errorf("%s clones: %v\n%s", row.name, err, out)
		}
		out, err := c.try("push", address, "main:"+row.name)
		if (err == nil) != row.pushes {
			t.Errorf("%s pushes: %v\n%s", row.name, err, out)
		}
		if err == nil {
			c.git("push", "--delete", address, row.name)
		}
	}
}
