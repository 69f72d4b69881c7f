package releasedtest

import "testing"

const fifthCommit = "cb6f6711"

// FifthShop unpacks the data of a site of the fifth release and of its hub, in the middle of a search.
func FifthShop(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(fileOf(t, fifthCommit, "shop.tar.zst"))
	return f
}

// FifthHub unpacks the data of a hub of the fifth release, which has rollouts in many states.
func FifthHub(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(fileOf(t, fifthCommit, "rollouts.tar.zst"))
	return f
}
