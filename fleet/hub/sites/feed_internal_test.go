package sites

import (
	"errors"
	"testing"
	"time"
)

func TestOldEventsExpire(t *testing.T) {
	s, began := &Store{feed: newFeed(nil, nil)}, time.Now()
	for _, step := range []struct {
		after      time.Duration
		events     int
		wantOldest int64
	}{
		{0, 1500, 0},
		{keepEventsFor, 100, 0},
		{keepEventsFor + time.Second, 100, 1700 - keepRecent},
		{keepEventsFor + 2*time.Second, 2000, 700}, // its mark is spent, and the rest goes with the next
		{3 * keepEventsFor, 2000, 3700},
	} {
		for range step.events {
			s.feed.seen++
			s.feed.ring = append(s.feed.ring, Event{Version: s.feed.seen})
		}
		s.feed.expire(began.Add(step.after))
		if _, err := s.Watch(step.wantOldest - 1); !errors.Is(err, ErrExpired) {
			t.Fatalf("after %s, a watch from before %d: %v", step.after, step.wantOldest, err)
		}
		w, err := s.Watch(step.wantOldest)
		if err != nil || int64(len(w.Events())) != s.feed.seen-step.wantOldest {
			t.Fatalf("after %s, a watch from %d misses events, or: %v", step.after, step.wantOldest, err)
		}
	}
}
