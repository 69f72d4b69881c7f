// Package tier lets a system test declare when it runs, how long it takes on two cores and what it needs:
//
//	func TestShopPower(t *testing.T) {
//		tier.Soak(t, 8*time.Minute, tier.NUT)
//
// The declaration is the test's first statement. tests/soak reads it from the source to schedule the test and to
// install what the test needs, so the arguments must be written as above.
package tier

import (
	"os"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/pressure"
)

// Need is software that `make test` does not install. scripts/peers installs each under the constant's name.
type Need int

// The needs. Root and the built binary are taken for granted.
const (
	Alertmanager Need = iota
	Balancers
	Browser
	Compose
	Databases
	Devices
	Etcd
	Kubernetes
	Mosquitto
	NUT
	Packaging
	Prometheus
	Registries
	S3
	SSHD
	TPM
	VM
	OpenAPI
	Firewalls
	Gitea
	Renovate
	Restaurant
	Charts
	// FirstRelease to SixthRelease are binaries built from the Git history.
	FirstRelease
	SecondRelease
	ThirdRelease
	FourthRelease

	FifthRelease
	SixthRelease
)

// Smoke declares a test of `make test`.
func Smoke(t testing.TB, _ time.Duration, _ ...Need) { logPressureOnFailure(t) }

// CI declares a test that .ci/run adds.
func CI(t testing.TB, _ time.Duration, _ ...Need) { logPressureOnFailure(t) }

// Full declares a test that `make test PART=all` adds.
func Full(t testing.TB, _ time.Duration, _ ...Need) { logPressureOnFailure(t) }

// Soak declares a test that only the soak runs. The soak also runs the tiers above, in their long form.
func Soak(t testing.TB, takes time.Duration, _ ...Need) {
	t.Helper()
	if !Long() {
		t.Skipf("takes about %s: run `scripts/soak %s`, or set ATOLL_SOAK", takes, t.Name())
	}
	logPressureOnFailure(t)
}

// Manual declares a benchmark or a recorder of fixtures, which runs only when the variable is set.
func Manual(t testing.TB, variable string) {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Skipf("measures or records, and is no check: set %s", variable)
	}
}

// Diagnostics is the line that a failed test logs before it describes the state of its nodes at length.
const Diagnostics = "the state after the failure:"

// logPressureOnFailure helps to tell a test that starved from one that found a bug.
func logPressureOnFailure(t testing.TB) {
	began := pressure.Read()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("pressure during the test: %s", pressure.Read().Since(began))
		}
	})
}

// Long reports whether tests take their long form.
func Long() bool { return os.Getenv("ATOLL_SOAK") != "" }

// LongStep leaves a step to the long form of its test.
func LongStep(t testing.TB) {
	t.Helper()
	if !Long() {
		t.Skip("a step of the test's long form: set ATOLL_SOAK")
	}
}
