package channel

import (
	"testing"
	"time"
)

// idleBehind lets a connection idle behind a balancer, and returns how often the balancer closed it.
func idleBehind(k *Keepalive, timeout, total time.Duration) (closes int) {
	for total > 0 {
		pause := k.Pause()
		if total -= min(pause, timeout); pause < timeout {
			k.Held(pause)
			continue
		}
		k.closedAfter(timeout)
		closes++
	}
	return closes
}

func TestIdleTimeoutIsLearned(t *testing.T) {
	for _, seconds := range []time.Duration{15, 30, 50, 60, 100, 240, 350} {
		k, timeout := NewKeepalive(), seconds*time.Second
		first, later := idleBehind(k, timeout, 12*time.Hour), idleBehind(k, timeout, 30*24*time.Hour)
		if first != 2 || later != 1 || k.Pause() != timeout*3/4 {
			t.Errorf("timeout %s: %d closes at first, %d later, pings every %s", timeout, first, later, k.Pause())
		}
	}
}

func TestRestartsAreNoIdleTimeout(t *testing.T) {
	k := NewKeepalive()
	for range 3 {
		idleBehind(k, time.Hour, time.Hour)
		for _, seconds := range []time.Duration{40, 1, 1, 200, 40} {
			if k.closedAfter(seconds * time.Second) {
				t.Fatalf("a close after %d s is taken for a timeout", seconds)
			}
		}
	}
	if !k.closedAfter(41 * time.Second) {
		t.Fatal("two closes in the same rhythm teach nothing")
	}
	if idleBehind(k, time.Hour, 25*time.Hour); k.Pause() != KeepaliveMax {
		t.Errorf("a day after the coincidence, the site still pings every %s", k.Pause())
	}
}
