// Package slowtest keeps unit tests that are slow, and guard something rare, out of a developer's runs. CI runs them.
package slowtest

import (
	"os"
	"testing"
)

// Skip skips the test unless CI or ATOLL_SOAK is set.
func Skip(t testing.TB) {
	t.Helper()
	if os.Getenv("CI") == "" && os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("slow, and runs in CI; set ATOLL_SOAK")
	}
}
