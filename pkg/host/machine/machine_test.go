package machine_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/host/machine"
)

// A host without the file gets one, and one that has it keeps it.
func TestEnsureHosts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hosts")
	for _, step := range []struct{ before, want string }{{"", "127.0.0.1 localhost\n"}, {"10.0.0.1 router\n", "10.0.0.1 router\n"}} {
		if step.before != "" {
			checktest.NoError(t, os.WriteFile(file, []byte(step.before), 0o600))
		}
		checktest.NoError(t, machine.EnsureHosts(file))
		if got, err := os.ReadFile(file); err != nil || !strings.HasPrefix(string(got), step.want) {
			t.Errorf("%q, %v, want %q", got, err, step.want)
		}
	}
}
