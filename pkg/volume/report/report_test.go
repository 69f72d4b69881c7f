package report_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/report"
)

const gib = 1 << 30

// scene is a healthy volume of n1, which a row then harms.
type scene struct {
	report.Site
	entry  catalog.Entry
	engine *engine.State
}

func newScene() *scene {
	nodes := []string{"n1", "n2", "n3"}
	s := &scene{
		Site:   report.Site{Quorum: true, Nodes: report.Nodes{}},
		entry:  catalog.Entry{ID: "v", Record: record.Record{ID: "v.1", Size: 4 * gib, Owner: "n1", Epoch: 5, Stamp: 5, Nodes: nodes, Current: nodes}},
		engine: &engine.State{Phase: engine.Serving},
	}
	for _, name := range nodes {
		v := control.Volume{Copy: &control.Copy{Open: true, UsedBytes: gib, Marks: record.Marks{Promised: 5, Stamp: 5}}}
		if name == "n1" {
			v.Engine = s.engine
		}
		s.Servers = append(s.Servers, placement.Server{Name: name, Answers: true})
		s.Nodes[name] = report.Node{TotalBytes: 100 * gib, FreeBytes: 50 * gib, Volumes: map[string]report.Volume{"v.1": {Volume: v}}}
		s.engine.Copies = append(s.engine.Copies, engine.CopyState{Node: name, Health: engine.Current})
	}
	return s
}

func (s *scene) kill(i int) {
	delete(s.Nodes, s.Servers[i].Name)
	s.Servers[i].Answers, s.Servers[i].Liveness, s.engine.Copies[i].Health = false, placement.Out, engine.Unreachable
}

// survivor leaves n1 as the only member, with a copy that cannot be opened.
func (s *scene) survivor(reason engine.Reason, marks record.Marks) {
	s.kill(1)
	s.kill(2)
	s.Servers, s.entry.Record.Current = s.Servers[:1], []string{"n2", "n3"}
	s.Nodes["n1"].Volumes["v.1"].Copy.Marks = marks
	*s.engine = engine.State{Phase: engine.Opening, Reason: reason, Missing: []string{"n2", "n3"}}
}

func TestDescribe(t *testing.T) {
	for _, row := range []struct {
		name string
		harm func(*scene)
		want []string // parts of: state, lost, copies, cause, remedy
	}{
		{"healthy", func(*scene) {}, []string{"healthy false [current current current] <nil>"}},
		{"one dead", func(s *scene) { s.kill(2) }, []string{"degraded false [current current unreachable]", "2 of 3 copies are current; n3 does not answer"}},
		{"firewall", func(s *scene) { s.engine.Copies[1].Health = engine.Unreachable }, []string{"degraded", "allow TCP port 10269"}},
		{"resync", func(s *scene) { s.engine.Copies[1].Health = engine.Syncing }, []string{"degraded false [current syncing current]"}},
		{"slow copy", func(s *scene) { s.engine.Copies[1].Health = engine.Slow }, []string{"degraded", "the copy on n2 is too slow"}},
		{"full disk", func(s *scene) { s.engine.Copies[1].Health = engine.Full }, []string{"degraded", "free disk space on n2"}},
		{"lost blocks", func(s *scene) { s.engine.LostBlocks = 2 }, []string{"degraded", "2 blocks are damaged"}},
		{"the owner's atoll restarts", func(s *scene) { delete(s.Nodes, "n1") }, []string{"degraded", "its owner n1 does not report"}},
		{"the owner is dead", func(s *scene) { s.kill(0) }, []string{"unavailable false [unreachable current current]", "another server takes over"}},
		{"a dead owner went on alone", func(s *scene) {
			s.kill(0)
			s.entry.Record.Current = []string{"n1"}
		}, []string{"unavailable false [unreachable stale stale]", "only the copy on n1", "atoll volume recover shop/db"}},
		{"two dead", func(s *scene) {
			s.kill(1)
			s.kill(2)
			s.Quorum, s.engine.Phase, s.engine.Reason = false, engine.Blocked, engine.NoDatastore
		}, []string{"unavailable false", "writes are stopped", "atoll member recover --last-survivor"}},
		{"the loss of a copy is being recorded", func(s *scene) {
			s.kill(2)
			s.engine.Phase, s.engine.Reason = engine.Blocked, engine.NoDatastore
		}, []string{"degraded false", "n1 is recording a change"}},
		{"and a write has waited for that", func(s *scene) {
			s.kill(2)
			s.engine.Phase, s.engine.Reason = engine.Blocked, engine.NoDatastore
			owner := s.Nodes["n1"].Volumes["v.1"]
			owner.Stalled = true
			s.Nodes["n1"].Volumes["v.1"] = owner
		}, []string{"unavailable false", "writes wait until n1"}},
		{"a survivor that is behind", func(s *scene) { s.survivor(engine.NoCurrentCopy, record.Marks{Promised: 3, Stamp: 3}) },
			[]string{"unavailable false", "only the copy on n2 or n3", "atoll volume recover shop/db"}},
		{"restored on the same disk", func(s *scene) { s.survivor(engine.Unverified, record.Marks{Promised: 9, Stamp: 9}) },
			[]string{"unavailable false", "bring n2 and n3 back"}},
		{"restored on a blank disk", func(s *scene) { s.survivor(engine.Unverified, record.Marks{}) }, []string{"unavailable true", "atoll volume reset shop/db"}},
		{"a member that may have the data is off", func(s *scene) {
			members := s.Servers
			s.survivor(engine.NoCurrentCopy, record.Marks{})
			s.Servers = members
		}, []string{"unavailable false"}},
		{"filling", func(s *scene) { s.entry.Source = &api.Source{Kind: "backup"} }, []string{"filling false [current current current] <nil>"}},
	} {
		s := newScene()
		row.harm(s)
		v := s.Describe(s.entry, "shop", "db")
		got := fmt.Sprintf("%s %v [%s %s %s] %v", v.State, v.Lost, v.Copies[0].State, v.Copies[1].State, v.Copies[2].State, v.Problem)
		for _, part := range row.want {
			if !strings.Contains(got, part) {
				t.Errorf("%s: %q lacks %q", row.name, got, part)
			}
		}
	}
}

func TestRoomLeavesWhatVolumesMayStillTake(t *testing.T) {
	s := newScene()
	snapshot := catalog.Entry{ID: "s", Snapshot: true, Source: &api.Source{Volume: "v"}, Record: record.Record{ID: "s.1", Size: 4 * gib, Nodes: []string{"n1"}}}
	view := catalog.View{Entries: []catalog.Entry{snapshot, s.entry}}
	// 50 free, 6 for the kubelet, 3 that the volume can grow by, and on n1 the 1 that its snapshot will hold.
	if n1, n2 := s.Nodes.RoomBytes("n1", view), s.Nodes.RoomBytes("n2", view); n1 != 40*gib || n2 != 41*gib {
		t.Errorf("room is %s and %s", prose.Bytes(n1), prose.Bytes(n2))
	}
}

func TestBestCopyIsTheNewestWholeOne(t *testing.T) {
	found := map[string]record.Marks{"blank": {}, "half": {Stamp: 9, Partial: true}, "old": {Stamp: 3}, "new": {Stamp: 7}}
	if node, ok := report.BestCopy(found); !ok || node != "new" {
		t.Errorf("got %q, %v", node, ok)
	}
}
