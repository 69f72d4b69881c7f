package machine_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/node/internal/machine"
)

func TestShortenSYNTimeoutKeepsAnAdministratorsValue(t *testing.T) {
	for before, want := range map[string]string{"120\n": "10", "60\n": "60\n"} {
		file := filepath.Join(t.TempDir(), "timeout")
		err := os.WriteFile(file, []byte(before), 0o600)
		if err == nil {
			err = machine.ShortenSYNTimeout(file)
		}
		got, _ := os.ReadFile(file)
		if err != nil || string(got) != want {
			t.Errorf("%q became %q, want %q: %v", before, got, want, err)
		}
	}
}
