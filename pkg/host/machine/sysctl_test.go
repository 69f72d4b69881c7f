package machine_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/host/machine"
)

func TestSysctlsKeepAnAdministratorsValue(t *testing.T) {
	for _, c := range []struct {
		set          func(file string) error
		before, want string
	}{
		{machine.ShortenSYNTimeout, "120\n", "10"},
		{machine.ShortenSYNTimeout, "60\n", "60\n"},
		{machine.RaiseInotifyInstances, "128\n", "8192"},
		{machine.RaiseInotifyInstances, "512\n", "512\n"},
	} {
		file := filepath.Join(t.TempDir(), "sysctl")
		err := os.WriteFile(file, []byte(c.before), 0o600)
		if err == nil {
			err = c.set(file)
		}
		got, _ := os.ReadFile(file)
		if err != nil || string(got) != c.want {
			t.Errorf("%q became %q, want %q: %v", c.before, got, c.want, err)
		}
	}
}
