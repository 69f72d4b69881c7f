package nodeip

import (
	"net/netip"
	"slices"
	"testing"
)

// Each expected action is listed with the number of its poll, counted from 1.
func TestLANWatch(t *testing.T) {
	const eth0, eth1 = 2, 3
	other := netip.MustParseAddr("192.0.2.77")
	here, gone := observation{link: eth0}, observation{}
	follows, elsewhere := observation{next: other, follows: true}, observation{next: other}
	away := observation{link: eth1, next: other}
	type seen struct {
		view  observation
		polls int
	}
	type step struct {
		at   int
		step action
	}
	for _, row := range []struct {
		name string
		seen []seen
		want []step
	}{
		{"nothing happens", []seen{{here, 1000}}, nil},
		{"the address moves to another interface", []seen{{here, 5}, {observation{link: eth1}, 100}}, nil},
		{"a lease that is renewed clumsily", []seen{{here, 5}, {gone, 2}, {here, 5}, {follows, 2}, {here, 100}}, nil},
		{"a new router gives another address", []seen{{here, 5}, {gone, 4}, {follows, 3}}, []step{{12, restart}}},
		{"a LAN without a router has another address", []seen{{here, 5}, {elsewhere, 60}}, []step{{65, restart}}},
		{"a second uplink, while a switch is started again", []seen{{here, 5}, {elsewhere, 40}, {here, 100}}, nil},
		{"the cable is out for a while", []seen{{here, 5}, {gone, 300}, {here, 5}}, []step{{25, useFallback}, {306, leaveFallback}}},
		{"the cable is out, and then there is another LAN", []seen{{here, 5}, {gone, 100}, {follows, 3}}, []step{{25, useFallback}, {108, restart}}},
		{"the LAN is back after a time on another uplink", []seen{{observation{link: eth1}, 500}, {away, 60}}, []step{{560, restart}}},
		{"the LAN is back for a moment", []seen{{observation{link: eth1}, 500}, {away, 59}, {observation{link: eth1}, 1}, {away, 59}}, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			var w watch
			var got []step
			poll := 0
			for _, s := range row.seen {
				for range s.polls {
					poll++
					if a := w.decide(s.view); a != stay {
						got = append(got, step{poll, a})
					}
				}
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("steps %v, want %v", got, row.want)
			}
		})
	}
}
