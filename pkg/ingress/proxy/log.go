package proxy

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	logBurst  = 10
	logWindow = time.Minute
)

// throttled passes on logBurst records with the same message in each logWindow, because clients and failing backends
// decide how often the proxy logs. The next record that passes says how many were dropped.
type throttled struct {
	slog.Handler
	mu      sync.Mutex
	windows map[string]*window // by message; the messages are constants
}

type window struct {
	start           time.Time
	passed, dropped int
}

func throttle(h slog.Handler) slog.Handler {
	return &throttled{Handler: h, windows: map[string]*window{}}
}

func (t *throttled) Handle(ctx context.Context, record slog.Record) error {
	t.mu.Lock()
	w := t.windows[record.Message]
	if w == nil || record.Time.Sub(w.start) > logWindow {
		if w != nil && w.dropped > 0 {
			record.AddAttrs(slog.Int("dropped", w.dropped))
		}
		w = &window{start: record.Time}
		t.windows[record.Message] = w
	}
	pass := w.passed < logBurst
	if pass {
		w.passed++
	} else {
		w.dropped++
	}
	t.mu.Unlock()
	if !pass {
		return nil
	}
	return t.Handler.Handle(ctx, record)
}

// libraryLog gives the free-form lines of net/http one constant message.
type libraryLog struct{ log *slog.Logger }

func (l libraryLog) Write(line []byte) (int, error) {
	l.log.Warn("connection failed", "err", string(bytes.TrimSpace(line)))
	return len(line), nil
}
