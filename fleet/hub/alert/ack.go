package alert

import (
	"errors"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

// The errors of Acknowledge.
var (
	ErrNotFiring  = errors.New("no such alert is firing")
	ErrNotAllowed = errors.New("the user is not an operator of all sites of the alert")
)

// Acknowledge marks those problems of an alert that the filter sees takes, provided that the filter operates takes them
// all. Each problem has its own mark, so one that joins later makes the alert unacknowledged again, and the operator of
// one region cannot acknowledge for another. The state must be stored afterwards.
func (s *State) Acknowledge(id string, sees, operates Filter, ack alertapi.Acknowledgement, maxProblems int) (View, error) {
	i := slices.IndexFunc(s.Groups, func(g *Group) bool { return g.ID == id })
	if i < 0 || !slices.ContainsFunc(s.Groups[i].Members, sees.takes) {
		return View{}, ErrNotFiring
	}
	g := s.Groups[i]
	if slices.ContainsFunc(g.Members, func(m *Member) bool { return sees.takes(m) && !operates.takes(m) }) {
		return View{}, ErrNotAllowed
	}
	number := 1
	for n := range g.Acks {
		number = max(number, n+1)
	}
	used := map[int]bool{}
	for _, m := range g.Members {
		if sees.takes(m) {
			m.Ack = number
		}
		used[m.Ack] = true
	}
	if g.Acks == nil {
		g.Acks = map[int]alertapi.Acknowledgement{}
	}
	g.Acks[number] = ack
	maps.DeleteFunc(g.Acks, func(n int, _ alertapi.Acknowledgement) bool { return !used[n] })
	s.revision++
	return g.view(sees, maxProblems), nil
}
