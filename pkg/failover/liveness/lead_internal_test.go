package liveness

import "testing"

func TestSuccessor(t *testing.T) {
	sick, small := candidate{name: "sick", unfit: true}, candidate{name: "small", sound: true, spare: true}
	large := candidate{name: "large", sound: true}
	for _, row := range []struct {
		name, leader string
		servers      []candidate
		want         string
	}{
		{"a fit leader stays", "large", []candidate{sick, small, large}, ""},
		{"an untainted server comes first", "sick", []candidate{sick, small, large}, "large"},
		{"a tainted server leads when it must", "sick", []candidate{sick, small, {name: "large"}}, "small"},
		{"a server that is set aside takes no lead", "sick", []candidate{sick, {name: "large", sound: true, unfit: true}}, ""},
		{"no leader", "", []candidate{sick, small, large}, ""},
	} {
		if got := successor(row.leader, row.servers); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}
