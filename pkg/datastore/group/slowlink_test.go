package group_test

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Every answer arrives after its question has been repeated.
func TestReadsSucceedOverSlowLinks(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.write(time.Second)
		w.net.setFate(func(uint64, uint64, *raftpb.Message) fate { return fate{delay: 400 * time.Millisecond} })
		time.Sleep(5 * time.Second)
		for _, n := range w.list() {
			if err := n.group.ReadIndex(t.Context()); err != nil {
				t.Errorf("read on member %x: %v", n.id, err)
			}
		}
	})
}
