package cni

import (
	"net/netip"
	"testing"
)

// Whatever the file holds, two pods get different addresses of the range.
func FuzzReservations(f *testing.F) {
	f.Add([]byte(`{"format":1,"last":"10.42.0.255","pods":{"a":"10.42.0.1","b":"10.42.0.2"}}`))
	f.Add([]byte(`{"last":"fd00::1","pods":{"a":"10.42.0.9","b":"10.42.0.9"}}`))
	subnet := netip.MustParsePrefix("10.42.0.0/24")
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := parseReservations(data)
		if err != nil || len(r.Pods) > 200 {
			return
		}
		a, errA := r.assign("a", subnet, claims{}, nil)
		b, errB := r.assign("b", subnet, claims{}, nil)
		if errA != nil || errB != nil || a == b || !assignable(subnet, a) || !assignable(subnet, b) {
			t.Errorf("got %v, %v and %v, %v", a, errA, b, errB)
		}
	})
}
