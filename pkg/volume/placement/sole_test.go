package placement_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/volume/placement"
)

func TestSole(t *testing.T) {
	for _, row := range []struct{ name, servers, preferred, want string }{
		{"the pod's server", "n1 n2 n3", "n2", "[n2] <nil>"},
		{"the others do not matter", "n1:full n2 n3:out", "n2", "[n2] <nil>"},
		{"an agent, or a server that has left", "n1:full n3", "n2", "[n3] <nil>"},
		{"no room", "n1 n2:full", "n2", "server n2 has room for"},
		{"down", "n1 n2:out", "n2", "server n2 is to hold the only copy, and does not answer"},
	} {
		if got := fmt.Sprint(placement.Sole(site(row.servers), row.preferred, size)); !strings.Contains(got, row.want) {
			t.Errorf("%s: got %s", row.name, got)
		}
	}
}
