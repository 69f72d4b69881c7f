package fleet_test

import (
	"errors"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShopSickServer gives one server of a selling shop each sickness in turn. README.md explains the figures.
func TestShopSickServer(t *testing.T) {
	tier.Soak(t, 20*time.Minute)
	s := openSickShop(t)
	for _, sickness := range sicknesses() {
		t.Run(sickness.name, func(t *testing.T) {
			for _, place := range sickPlaces() {
				t.Run(string(place), func(t *testing.T) { s.in(t).runSickCase(sickCase{sickness, place}) })
			}
		})
	}
}

func (s *shop) runSickCase(c sickCase) {
	// A test that reaches its timeout panics, and leaves no logs.
	if deadline, ok := s.t.Deadline(); ok && time.Until(deadline) < longestSickness+30*time.Second {
		s.t.Skip("too little of -timeout is left for a case: raise it, or select fewer cases with -run")
	}
	var p *patient
	var description string
	whole := false
	defer func() {
		if s.t.Failed() {
			s.keepLogs(description)
		}
		if !whole {
			s.resetAfterFailure(p)
		}
	}()
	p = s.choosePatient(c.place)
	r := p.suffer(c.sickness)
	p.judge(c.sickness, r)
	returnsAlone := c.returnsAlone && c.place == placeDB
	if returnsAlone && r.setAside == 0 {
		s.t.Errorf("%s has not got the taint %s, so its return cannot be tested", r.node, unfitTaint)
	}
	s.logf("result %s %s on %s", map[bool]string{false: "ok", true: "FAIL"}[s.t.Failed()], c, r)
	if s.t.Failed() || (r.resumed > usualTarget && !c.incurable) {
		description = p.describe(r)
		s.keepLogs(description)
	}

	cured := time.Now()
	p.restore(returnsAlone)
	whole = true
	s.logf("whole %s after the cure, with %d refused sales", time.Since(cured).Round(time.Second), len(s.sales.refused(cured)))
	if lost := s.lostSales(); len(lost) > 0 {
		s.t.Errorf("%d acknowledged sales are lost, the first of %s", len(lost), lost[0].ended.UTC().Format(time.TimeOnly))
		s.sales.forgive(lost) // or every later case would fail too
	}
}

// resetAfterFailure gives the next case its best chance, after a case has ended with a shop that is not whole.
func (s *shop) resetAfterFailure(p *patient) {
	var err error
	if p != nil {
		err = errors.Join(p.cure(), p.tidy())
	}
	for _, n := range s.nodes {
		err = errors.Join(err, bootWithCheck(s.t.Context(), n))
	}
	if err != nil {
		s.t.Errorf("reset the shop: %v", err)
	}
}
