package cni

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestReservationsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	r, err := parseReservations(f.Read("node/agent/pod-addresses.json"))
	if err != nil || len(r.Pods) == 0 || !r.Last.Is4() {
		t.Errorf("the reservations read as %+v, %v", r, err)
	}
}
