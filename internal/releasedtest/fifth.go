package releasedtest

import "testing"

// FourthHub goes when its last caller uses Open.
func FourthHub(t testing.TB) Fixture { return Open(t, "4ed177bf/rollouts.tar.zst") }

// FifthHub goes when its last caller uses Open.
func FifthHub(t testing.TB) Fixture { return Open(t, "cb6f6711/rollouts.tar.zst") }
