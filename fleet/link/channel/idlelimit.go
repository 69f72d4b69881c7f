package channel

import "time"

// recheckIdleAfter is how long a newly learned idle timeout is obeyed before it is tested once more. A hub that
// crashes twice in the same rhythm looks like a timeout, and must not raise a site's traffic for good.
const recheckIdleAfter = 24 * time.Hour

// idleLimit learns the timeout of a load balancer that closes idle connections. One close may be a restart; two in a
// row after the same silence are a timeout.
type idleLimit struct {
	lastSilence time.Duration // before the previous close
	timeout     time.Duration // 0: none is known
	obeyedFor   time.Duration
	suspended   time.Duration // the timeout that was last put to the second test
}

func alike(a, b time.Duration) bool { return (a - b).Abs() <= a/10 }

// closed notes that the path closed a connection after some silence, and reports whether that reveals a timeout.
func (l *idleLimit) closed(silence time.Duration) (learned bool) {
	if learned = alike(silence, l.lastSilence); learned {
		l.timeout, l.obeyedFor = min(silence, l.lastSilence), 0
	}
	l.lastSilence = silence
	return learned
}

// held notes that a connection was alive after some silence.
func (l *idleLimit) held(silence time.Duration) {
	if silence > l.lastSilence && !alike(silence, l.lastSilence) {
		l.lastSilence = 0 // that close was no timeout
	}
	if l.timeout == 0 || alike(l.timeout, l.suspended) {
		return
	}
	if l.obeyedFor += silence; l.obeyedFor >= recheckIdleAfter {
		*l = idleLimit{lastSilence: l.timeout, suspended: l.timeout}
	}
}

// limit shortens a pause between pings so that a delayed ping still arrives in time.
func (l *idleLimit) limit(pause time.Duration) time.Duration {
	if l.timeout == 0 {
		return pause
	}
	return min(pause, l.timeout*3/4)
}
