package releasedtest

import "testing"

// Shop goes when its last caller uses Open.
func Shop(t testing.TB) Fixture { return Open(t, "882947c5/shop.tar.zst") }

// ThirdShop goes when its last caller uses Open.
func ThirdShop(t testing.TB) Fixture { return Open(t, "806ea0a9/shop.tar.zst") }

// FourthShop goes when its last caller uses Open.
func FourthShop(t testing.TB) Fixture { return Open(t, "4ed177bf/shop.tar.zst") }

// FourthHub goes when its last caller uses Open.
func FourthHub(t testing.TB) Fixture { return Open(t, "4ed177bf/rollouts.tar.zst") }

// FifthShop goes when its last caller uses Open.
func FifthShop(t testing.TB) Fixture { return Open(t, "cb6f6711/shop.tar.zst") }

// FifthHub goes when its last caller uses Open.
func FifthHub(t testing.TB) Fixture { return Open(t, "cb6f6711/rollouts.tar.zst") }

// File goes when its last caller uses Read.
func File(t testing.TB, name string) string { return find(t, "882947c5/"+name) }
