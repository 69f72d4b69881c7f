package cli

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/status"
)

// What `atoll member remove` refuses, and what it says first. None of it comes as far as the datastore.
func TestMemberRemoveRefuses(t *testing.T) {
	server := func(name, role, state string) status.Server {
		return status.Server{ID: name[1:], Box: strings.Repeat(name, 32), Name: name, Role: role, State: state}
	}
	well := []status.Server{server("n1", "voter", "alive"), server("n2", "voter", "alive"), server("n3", "voter", "alive")}
	oneSilent := []status.Server{server("n1", "voter", "alive"), server("n2", "voter", "alive"), server("n3", "voter", "silent")}
	twoSilent := []status.Server{server("n1", "voter", "alive"), server("n2", "voter", "silent"), server("n3", "voter", "silent")}
	for _, row := range []struct {
		name    string
		servers []status.Server
		who     string
		yes     bool
		error   string
		says    string
	}{
		{"nobody", well, "n4", true, "no server of this site is called n4", ""},
		{"two of one name", append(well[:2:2], server("n1", "learner", "silent")), "n1", true, "fits more than one", ""},
		{"without --yes", well, "n3", false, "n3 would be removed", "Without n3: 2 of 2 voters alive, 2 needed."},
		{"the dead one, by its box", oneSilent, "n3n3n3", false, "n3 would be removed", "Without n3: 2 of 2 voters alive, 2 needed."},
		{"a living one while another is dead", oneSilent, "n2", true, "no quorum", "Without n2: 1 of 2 voters alive, 2 needed."},
		{"one of two dead", twoSilent, "n3", true, "no quorum", "Without n3: 1 of 2 voters alive, 2 needed."},
		{"a learner has no vote", append(well[:3:3], server("n4", "learner", "silent")), "n4", false, "n4 would be removed", ""},
	} {
		var said strings.Builder
		err := removeMember(t.Context(), Streams{Out: &said, Err: &said}, row.servers, nil, row.who, row.yes)
		if err == nil || !strings.Contains(err.Error(), row.error) || strings.TrimSpace(said.String()) != row.says {
			t.Errorf("%s: %v, said %q", row.name, err, said.String())
		}
	}
}
