package channel

import (
	"sync"
	"time"
)

// Keepalive learns how seldom a path wants to hear something. Firewalls forget a silent connection after a time that they do not tell, and
// traffic costs money on many lines: the pause between two pings grows slowly while all is well and halves when a connection turns out dead.
type Keepalive struct {
	mu       sync.Mutex
	min, max time.Duration
	now      time.Duration
	ceiling  time.Duration // a pause that was once too long
	idle     idleLimit
}

// Pauses between pings, unless the hub says otherwise.
const (
	KeepaliveMin = 30 * time.Second
	KeepaliveMax = 9 * time.Minute
	keepaliveNew = time.Minute
)

// NewKeepalive begins in the middle.
func NewKeepalive() *Keepalive {
	return &Keepalive{min: KeepaliveMin, max: KeepaliveMax, now: keepaliveNew}
}

// Bound changes what may be learned; zero leaves a bound alone.
func (k *Keepalive) Bound(least, most time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if least > 0 {
		k.min = least
	}
	if most > 0 {
		k.max = most
	}
	k.max = max(k.max, k.min)
	k.now = min(max(k.now, k.min), k.max)
}

// Pause is the time until the next ping.
func (k *Keepalive) Pause() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.idle.limit(k.now)
}

// Held tells that the connection was alive after a pause.
func (k *Keepalive) Held(pause time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.idle.held(pause)
	if pause < k.now {
		return
	}
	next := min(k.now*3/2, k.max)
	if k.ceiling > 0 { // well below what failed
		next = min(next, k.ceiling*4/5)
	}
	k.now = max(next, k.min)
}

// closedAfter notes that the path closed the connection after some silence, and reports whether the pause is now shorter.
// A timeout may be below the least pause, as 30 seconds are common, but a close within seconds has another cause.
func (k *Keepalive) closedAfter(silence time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return silence >= k.min/4 && k.idle.closed(silence)
}

// Died tells that the connection was dead after a pause.
func (k *Keepalive) Died(pause time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ceiling == 0 || pause < k.ceiling {
		k.ceiling = max(pause, k.min)
	}
	k.now = max(k.now/2, k.min)
}
