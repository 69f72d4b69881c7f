package lab

import "os"

// Skipper is what CoveredBy needs of testing.TB.
type Skipper interface {
	Helper()
	Skipf(format string, args ...any)
}

// CoveredBy skips a test outside the soak, because the named tests of `make test` exercise the same mechanisms.
//
// Deprecated: use package tier.
func CoveredBy(t Skipper, tests string) {
	t.Helper()
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skipf("mostly covered by %s; set ATOLL_SOAK to run it too", tests)
	}
}
