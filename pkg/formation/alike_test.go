package formation_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation"
)

// Boxes that were given different settings do not become one site, and say why.
func TestServersAreSetAlike(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 3 {
		s.add().alike = map[string]string{"vip": "10.0.0.9"}
	}
	odd := s.list[2]
	odd.alike = map[string]string{"vip": "", "newer": "x"} // what only one knows is not compared
	hints := s.hints()
	for _, b := range s.list {
		s.start(b, hints...)
	}
	odd.waitsFor(t, "vip is 10.0.0.9 on n1 and not set here, vip is 10.0.0.9 on n2 and not set here; all servers of a site need the same")
	s.list[0].waitsFor(t, "vip is not set on n3 and 10.0.0.9 here")
	if try := remedy.Of(odd.Problem()); !strings.Contains(try, "use the same value on every server") {
		t.Errorf("the remedy is %q", try)
	}

	restart := func(b *testBox, vip string) {
		t.Helper()
		if err := b.stop(); err != nil {
			t.Fatal(err)
		}
		b.alike = map[string]string{"vip": vip}
		s.start(b, hints...)
	}
	restart(odd, "10.0.0.9")
	first := s.list[0].await(t)
	for _, b := range s.list[1:] {
		if m := b.await(t); m.Group != first.Group {
			t.Errorf("%s is of group %x, want %x", b.name, m.Group, first.Group)
		}
	}

	fourth := s.add()
	fourth.alike = map[string]string{"vip": "auto"}
	s.start(fourth, s.hints()...)
	fourth.waitsFor(t, "vip is 10.0.0.9 on n1 and auto here")

	// A member that comes back with another setting stays a member; it and the others say what is wrong.
	for _, b := range s.list[:3] {
		if err := b.Lived(); err != nil {
			t.Fatal(err)
		}
	}
	odd.before = func(b *formation.Box) {
		if err := b.Fence(t.Context()); err != nil {
			t.Error(err)
		}
	}
	restart(odd, "auto")
	odd.waitsFor(t, "vip is 10.0.0.9 on n1 and auto here")
	s.list[1].waitsFor(t, "vip is auto on n3 and 10.0.0.9 here")
	restart(odd, "10.0.0.9")
	for _, b := range s.list[:3] {
		if err := b.Problem(); err != nil {
			t.Errorf("%s still says %v", b.name, err)
		}
	}
}
