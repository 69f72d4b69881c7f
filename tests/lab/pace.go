package lab

import "time"

const (
	shortestPause = 100 * time.Millisecond
	longestPause  = 2 * time.Second
)

// Pause returns how long to sleep before repeating a failed check that took cost, when the test has waited this long.
//
// Most checks start the atoll binary, which takes a fifth of a second of CPU time. Repeated without a pause, they take
// a whole core from the nodes that the test is waiting for. So an expensive check runs a fifth of the time, except
// early in a wait, where that pause would be the larger part of the wait.
func Pause(waited, cost time.Duration) time.Duration {
	return max(shortestPause, min(4*cost, waited/4, longestPause))
}
