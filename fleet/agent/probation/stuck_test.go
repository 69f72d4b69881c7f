package probation_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
)

func TestPodsThatCannotStart(t *testing.T) {
	const never, back = 1 << 20, "db rolled back"
	withDatabase := func(play func(*shop)) func(*shop) {
		return func(s *shop) {
			s.apps["db"] = &app{role: probation.Needed, releases: []release{{data: true}}}
			s.apps["till"].role = probation.Needed
			play(s)
		}
	}
	mistake := func(o health.Obstacle, meanwhile func(*shop)) func(*shop) {
		return withDatabase(func(s *shop) {
			closed := s.closed
			s.push("db", release{data: true, down: true, startsIn: never, obstacle: o})
			meanwhile(s)
			s.live(200)
			if s.closed-closed > 45 {
				s.Errorf("closed for %d s", s.closed-closed)
			}
		})
	}
	alone := func(*shop) {}
	recovery := release{data: true, down: true, startsIn: 300}
	play(t, []story{
		{"exits", "db0", back, mistake(health.Exiting, alone)},
		{"lacks a Secret", "db0", back, mistake(health.LacksConfig, alone)},
		{"fits no node", "db0", back, mistake(health.Unschedulable, alone)},
		{"has a wrong probe", "db0", back, mistake(health.WrongProbe, alone)},
		{"has a wrong command", "db0", back, mistake(health.Unstartable, alone)},
		{"a till that waits for it is no excuse", "db0", back, mistake(health.Exiting, func(s *shop) { s.push("till", release{down: true, startsIn: 24}) })},
		{"recovers for five minutes", "", "", withDatabase(func(s *shop) { s.runs("db", recovery, 360) })},
		{"a till exits until then", "", "", withDatabase(func(s *shop) {
			s.push("db", recovery)
			s.runs("till", release{down: true, startsIn: 310, obstacle: health.Exiting}, 360)
		})},
		{"a till exits afterwards too", "db0 till0 db1", "till rolled back", withDatabase(func(s *shop) {
			s.push("db", release{data: true, down: true, startsIn: 60})
			s.runs("till", release{down: true, startsIn: never, obstacle: health.Exiting}, 300)
		})},
		{"the shop sells meanwhile", "", "till undecided", func(s *shop) { s.runs("till", release{startsIn: never, obstacle: health.Exiting}, 200) }},
	})
}
