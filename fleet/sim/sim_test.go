package sim_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/sim"
)

const sites = 40

// start runs a simulation until the test ends.
func start(t *testing.T, h *agenttest.Hub, change func(*sim.Config)) (*sim.Sim, func(string) bool, func()) {
	t.Helper()
	var mu sync.Mutex
	events := map[string]bool{}
	cfg := sim.Config{
		Hub: h.URL, Roots: h.Roots, Sites: sites, Name: "sim", PerSecond: 1000, Healthy: 10 * time.Millisecond, Log: slog.New(slog.DiscardHandler),
		Tokens: func(ctx context.Context, uses int) (string, error) {
			_, text, err := h.Enrol.CreateToken(ctx, enrol.TokenSpec{Uses: uses})
			return text, err
		},
		Event: func(name string, facts map[string]any) {
			mu.Lock()
			defer mu.Unlock()
			events[fmt.Sprint(name, " ", facts["release"])] = true
			events[name] = true
		},
	}
	if change != nil {
		change(&cfg)
	}
	s, err := sim.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("the simulation does not stop")
		}
	})
	t.Cleanup(stop)
	return s, func(name string) bool {
		mu.Lock()
		defer mu.Unlock()
		was := events[name]
		return was
	}, stop
}

func await(t *testing.T, s *sim.Sim, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		if ok() {
			return
		}
		<-time.After(10 * time.Millisecond)
	}
	t.Fatalf("never: %s; %+v", what, s.Figures())
}

func push(t *testing.T, h *agenttest.Hub, text string) wire.Desired {
	t.Helper()
	var last wire.Desired
	for i := range sites {
		last = h.Push(t, fmt.Sprintf("sim-%05d", i), nil, wire.Bundle{App: "pos", Objects: []map[string]any{agenttest.ConfigMap("pos", "till", map[string]any{"a": text})}})
	}
	return last
}

func TestSitesFollowReleasesAndComeBack(t *testing.T) {
	h := agenttest.Start(t)
	s, happened, stop := start(t, h, nil)
	await(t, s, "all online", func() bool { return happened("online all") })
	for _, text := range []string{"one", "two"} {
		push(t, h, text)
		await(t, s, text+" runs everywhere", func() bool {
			for i := range sites {
				st, ok := h.State(fmt.Sprintf("sim-%05d", i), "pos")
				if !ok || st.State != wire.StateHealthy {
					return false
				}
				if text == "two" && st.Bundle != digestOf(t, text) {
					return false
				}
			}
			return true
		})
	}
	f := s.Figures()
	if f.Blobs != sites || f.BlobBytes == 0 || f.Payload == 0 || f.Failed != 0 { // the second release came as a patch
		t.Errorf("figures %+v", f)
	}
	h.Listener.Drain(t.Context(), time.Second)
	ids := s.Identities()
	if len(ids) != sites {
		t.Errorf("%d identities", len(ids))
	}
	stop()
	again, happened, _ := start(t, agenttest.Start(t), func(c *sim.Config) { c.Known = ids })
	await(t, again, "sites of another hub are refused", func() bool { return again.Figures().Enrolled == sites })
	if happened("online half") {
		t.Error("sites of another hub are let in")
	}
}

func digestOf(t *testing.T, text string) wire.Digest {
	t.Helper()
	_, d, err := wire.Bundle{App: "pos", Objects: []map[string]any{agenttest.ConfigMap("pos", "till", map[string]any{"a": text})}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestBadLines(t *testing.T) {
	h := agenttest.Start(t)
	s, happened, _ := start(t, h, func(c *sim.Config) {
		c.Line = sim.Line{Latency: 5 * time.Millisecond, BytesPerSecond: 64 << 10, Loss: 0.05}
	})
	await(t, s, "all online", func() bool { return happened("online all") })
	d := push(t, h, "x")
	await(t, s, "the release runs", func() bool {
		st, _ := h.State("sim-00000", "pos")
		return st.Bundle == d.Apps[0].Bundle
	})
}
