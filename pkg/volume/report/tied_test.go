package report_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/record"
)

func TestDescribeATiedVolume(t *testing.T) {
	down := func(s *scene) { s.kill(0) }
	for _, row := range []struct {
		name string
		harm func(*scene)
		want string // state, lost, problem
	}{
		{"one copy is enough", func(*scene) {}, "healthy false <nil>"},
		{"its server is down", down, "unavailable false &{its only copy is on n1, which is down switch n1 on"},
		{"its server was retired", func(s *scene) { down(s); s.Servers = s.Servers[1:] },
			"unavailable true &{its only copy was on n1, which has left the site restore a backup; or start empty"},
		{"its server was replaced under the same name", func(s *scene) {
			s.Nodes["n1"].Volumes["v.1"].Copy.Marks = record.Marks{}
			*s.engine = engine.State{Phase: engine.Opening, Reason: engine.NoCurrentCopy}
		}, "unavailable true &{no node has a copy with every acknowledged write restore a backup"},
		{"its disk fails", func(s *scene) {
			s.engine.Phase, s.engine.Reason, s.engine.Copies[0].Health = engine.Blocked, engine.TooFewCopies, engine.Full
		}, "unavailable false &{the disk of n1 is full"},
	} {
		s := newScene()
		s.entry.TiedTo, s.entry.Record.Nodes, s.entry.Record.Current, s.engine.Copies = "n1", []string{"n1"}, []string{"n1"}, s.engine.Copies[:1]
		delete(s.Nodes["n2"].Volumes, "v.1")
		delete(s.Nodes["n3"].Volumes, "v.1")
		row.harm(s)
		v := s.Describe(s.entry, "shop", "db")
		if got := fmt.Sprintf("%s %v %v", v.State, v.Lost, v.Problem); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %s", row.name, got)
		}
	}
}
