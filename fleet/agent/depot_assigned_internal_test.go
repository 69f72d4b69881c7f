package agent

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/activation"
)

// assignWaiting has a server accept a release of two apps and then a second one, of which both apps wait.
func assignWaiting(t *testing.T, s server) (env wire.Envelope, first, second *wire.Desired) {
	t.Helper()
	env, first = s.release(t, 1, time.Now(), 10, 10)
	mustSucceed(t, s.accept(t.Context(), env, first))
	env, second = s.release(t, 2, time.Now().Add(time.Second), 20, 20)
	mustSucceed(t, s.acceptPart(t.Context(), env, second, activePart(second, first, map[string]activation.Decision{"app0": {}, "app1": {}})))
	return env, first, second
}

// A server whose disk is from before an activation must not take the activation back when it begins to lead.
func TestActivationIsNotUndoneByAStaleServer(t *testing.T) {
	kv, ctx := newMemoryKV(), t.Context()
	a, b := openServer(t, kv, t.TempDir()), openServer(t, kv, t.TempDir())
	env, first, second := assignWaiting(t, a)
	mustSucceed(t, b.mirror(ctx))
	b = openServer(t, kv, b.dir)
	if b.current().Apps[0].Bundle != first.Apps[0].Bundle || b.assigned().Apps[0].Bundle != second.Apps[0].Bundle {
		t.Fatalf("after a restart the follower runs %+v and is assigned %+v", b.current(), b.assigned())
	}
	mustSucceed(t, a.acceptPart(ctx, env, second, activePart(second, first, map[string]activation.Decision{"app1": {}})))
	if b.acceptPart(ctx, env, second, activePart(second, first, map[string]activation.Decision{"app0": {}})) == nil {
		t.Error("a deposed leader replaces what the new one has activated")
	}
	mustSucceed(t, b.settle(ctx))
	if now := b.current(); now.Apps[0].Bundle != second.Apps[0].Bundle || now.Apps[1].Bundle != first.Apps[1].Bundle {
		t.Errorf("the new leader runs %+v", now)
	}
}

// The first release knows neither Assigned nor Step, and drops them when it publishes a record from its disk.
func TestAssignmentThatAnOlderBinaryHasDropped(t *testing.T) {
	kv := newMemoryKV()
	a := openServer(t, kv, t.TempDir())
	_, first, _ := assignWaiting(t, a)
	if a.lostAssignment() {
		t.Error("the assignment counts as lost while it is there")
	}
	data, err := acceptedFormat.Marshal(record{Document: a.rec.Document, Generation: a.rec.Generation, IssuedAt: a.rec.IssuedAt})
	mustSucceed(t, err)
	kv.values[keyAccepted] = data
	b := openServer(t, kv, t.TempDir())
	mustSucceed(t, b.settle(t.Context()))
	if b.current().Apps[0].Bundle != first.Apps[0].Bundle || !b.lostAssignment() {
		t.Errorf("the site runs %+v; it fetches the assignment again: %v", b.current(), b.lostAssignment())
	}
}
