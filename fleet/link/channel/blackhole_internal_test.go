package channel

import (
	"io"
	"net"
	"testing"

	"github.com/atollhq/atoll/fleet/link/balancer"
	"github.com/atollhq/atoll/internal/pathmtu"
)

func TestSegmentsFollowThePath(t *testing.T) {
	var s segments
	for _, step := range []struct {
		name     string
		do       func()
		want     pathmtu.MSS
		reported bool
	}{
		{"a stall", s.stalled, pathmtu.Tunnel, false},
		{"the hub was only slow", func() { s.probed(false) }, 0, false},
		{"two stalls", func() { s.stalled(); s.stalled() }, pathmtu.Least, false},
		{"full packets stall beside a session", func() { s.probed(true) }, pathmtu.Least, true},
		{"the hub restarts", func() { s.ended(io.EOF) }, pathmtu.Least, false},
		{"no size helps", s.stalled, 0, false},
		{"a session goes silent", func() { s.ended(net.ErrClosed) }, 0, false},
		{"the next one too", func() { s.ended(net.ErrClosed) }, pathmtu.Tunnel, false},
	} {
		step.do()
		if s.size() != step.want || (s.blackHole() != nil) != step.reported {
			t.Fatalf("%s: %d, %v", step.name, s.size(), s.blackHole())
		}
	}
}

func TestAPortalIsAskedAgainSoon(t *testing.T) {
	longest := func() float64 { return 1 }
	c, old := NewClient(ClientConfig{}), backoff{failures: 1000}
	portal, cut := c.after(old, false, balancer.ErrIntercepted).next(longest), c.after(old, false, io.EOF).next(longest)
	if portal != retryIntercepted || cut != retryMost {
		t.Errorf("the pause is %s behind a portal, and %s with a failing hub", portal, cut)
	}
}
