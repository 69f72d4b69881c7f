package accesslog

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLostLinesAreCounted(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, err := os.OpenFile(filepath.Join(t.TempDir(), "access.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(err)
	defer func() { check(file.Close()) }()
	w, stopped := New(file, slog.New(slog.DiscardHandler)), make(chan struct{})
	close(stopped)

	check(file.Truncate(MaxBytes - 1))
	for range maxQueued + 10 { // more than the queue holds, for a file that is full
		w.Add(Entry{})
	}
	w.Run(stopped)
	check(file.Truncate(0))
	w.Add(Entry{Path: strings.Repeat("\n", 5000)})
	w.Run(stopped)

	line, err := os.ReadFile(file.Name())
	check(err)
	var got Entry
	check(json.Unmarshal(line, &got))
	if got.Dropped != maxQueued+10 || len(got.Path) != maxFieldBytes+len("...") || strings.Count(string(line), "\n") != 1 {
		t.Errorf("got %s", line)
	}
}

func TestFailuresAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(nil, slog.New(slog.DiscardHandler))
		for range failuresPerMinute + 10 {
			w.AddFailure(Entry{})
		}
		time.Sleep(time.Minute)
		if w.AddFailure(Entry{}); len(w.queue) != failuresPerMinute+1 || w.dropped.Load() != 10 {
			t.Errorf("%d lines, and %d dropped", len(w.queue), w.dropped.Load())
		}
	})
}
