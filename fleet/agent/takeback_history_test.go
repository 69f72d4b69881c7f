package agent_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// appHistory collects the apps' events as the first server stores them, each without the reason at its end.
func (s *shop) appHistory() func() []string {
	var mu sync.Mutex
	var texts []string
	s.boxes[0].wrote.Store(wroteFunc(func(ctx context.Context, what, key string) error {
		if what != "put" || !strings.HasPrefix(key, "history/events/") {
			return nil
		}
		var batch struct{ Events []wire.Event }
		data, _, err := agent.NewKV(s.api.etcd, s.prefix).Get(ctx, key)
		if err == nil {
			err = json.Unmarshal(data, &batch)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, e := range batch.Events {
			if e.App != "" {
				text, _, _ := strings.Cut(strings.TrimPrefix(e.Text, e.Subject+": "), ": the site could not trade")
				texts = append(texts, text)
			}
		}
		return err
	}))
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(texts)
	}
}

func TestHistoryTellsASearch(t *testing.T) {
	s := openShop(t, 1)
	var providerDown atomic.Bool
	s.judgeTrade()
	byObjects := s.trade
	s.deleteForeignWorkloads()
	s.trade = func(ctx context.Context) wire.Trade {
		if providerDown.Load() {
			return wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed", Text: "check sale fails"}
		}
		return byObjects(ctx)
	}
	s.restart(0, 0)
	history := s.appHistory()
	release := func(names ...string) wire.Desired {
		b := s.withHooks("1", s.hookJob("schema", wire.PreUpgrade))
		b.Objects, b.Progress.Deadline = s.configApp("pos", names...).Objects, time.Minute
		return s.release(b)
	}
	s.applied(release("route"))
	d := release("route", "harmless")
	s.finishes("schema", "", true)
	s.applied(d)
	providerDown.Store(true)
	s.eventually("pos is put back", func() bool { return slices.Contains(history(), "pos is put back") })
	providerDown.Store(false)
	s.applied(d)
	release("route", "firewall")
	s.finishes("schema", "", true)
	s.eventually("pos is rolled back", func() bool { return slices.Contains(history(), "pos: rolled back") })
	want := []string{"updated pos", "updated pos", "pos is taken back", "pos is put back", "updated pos", "pos is taken back", "pos: rolled back"}
	if got := history(); !slices.Equal(got, want) {
		t.Errorf("the history is %q, want %q", got, want)
	}
}
