package depot

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// assignWaiting has a server accept a release of two apps and then a second one, of which both apps wait.
func assignWaiting(t *testing.T, s server) (env wire.Envelope, first, second *wire.Desired) {
	t.Helper()
	env, first = s.release(t, 1, time.Now(), 10, 10)
	mustSucceed(t, s.Accept(t.Context(), env, first))
	env, second = s.release(t, 2, time.Now().Add(time.Second), 20, 20)
	mustSucceed(t, s.AcceptPart(t.Context(), env, second, ActivePart(second, first, map[string]activation.Decision{"app0": {}, "app1": {}})))
	return env, first, second
}

// A server whose disk is from before an activation must not take the activation back when it begins to lead.
func TestActivationIsNotUndoneByAStaleServer(t *testing.T) {
	kv, ctx := recordstest.NewKV(), t.Context()
	a, b := openServer(t, kv, t.TempDir()), openServer(t, kv, t.TempDir())
	env, first, second := assignWaiting(t, a)
	mustSucceed(t, b.Mirror(ctx))
	b = openServer(t, kv, b.dir)
	if b.Current().Apps[0].Bundle != first.Apps[0].Bundle || b.Assigned().Apps[0].Bundle != second.Apps[0].Bundle {
		t.Fatalf("after a restart the follower runs %+v and is assigned %+v", b.Current(), b.Assigned())
	}
	mustSucceed(t, a.AcceptPart(ctx, env, second, ActivePart(second, first, map[string]activation.Decision{"app1": {}})))
	if b.AcceptPart(ctx, env, second, ActivePart(second, first, map[string]activation.Decision{"app0": {}})) == nil {
		t.Error("a deposed leader replaces what the new one has activated")
	}
	mustSucceed(t, b.Settle(ctx))
	if now := b.Current(); now.Apps[0].Bundle != second.Apps[0].Bundle || now.Apps[1].Bundle != first.Apps[1].Bundle {
		t.Errorf("the new leader runs %+v", now)
	}
}

// The first release knows neither Assigned nor Step, and drops them when it publishes a record from its disk.
func TestAssignmentThatAnOlderBinaryHasDropped(t *testing.T) {
	kv := recordstest.NewKV()
	a := openServer(t, kv, t.TempDir())
	_, first, _ := assignWaiting(t, a)
	if a.LostAssignment() {
		t.Error("the assignment counts as lost while it is there")
	}
	data, err := records.AcceptedFormat.Marshal(record{Document: a.rec.Document, Generation: a.rec.Generation, IssuedAt: a.rec.IssuedAt})
	mustSucceed(t, err)
	kv.Values[keyAccepted] = data
	b := openServer(t, kv, t.TempDir())
	mustSucceed(t, b.Settle(t.Context()))
	if b.Current().Apps[0].Bundle != first.Apps[0].Bundle || !b.LostAssignment() {
		t.Errorf("the site runs %+v; it fetches the assignment again: %v", b.Current(), b.LostAssignment())
	}
}
