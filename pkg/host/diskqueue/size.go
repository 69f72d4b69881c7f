package diskqueue

import "time"

// size bounds what a queue holds.
type size struct{ requests, requestBytes int64 }

// Each size holds a quarter of the one before. The longest still keeps an NVMe disk busy, and the kernel accepts no
// fewer requests than the shortest has.
var (
	longest  = size{32, 128 << 10}
	middle   = size{8, 128 << 10}
	shortest = size{4, 64 << 10}
)

// A request should wait between these times in a full queue. They are further apart than two sizes, so that a steady
// load changes the size only once.
const longWait, shortWait = 20 * time.Millisecond, 3 * time.Millisecond

func (s size) bytes() int64 { return s.requests * s.requestBytes }

// fullOfBulk applies Little's law. It is false for a disk that is merely slow to flush, which a shorter queue would harm.
func (s size) fullOfBulk(t Traffic) bool {
	return float64(t.BytesPerSecond)*t.Wait.Seconds() > float64(s.bytes())/4
}

// after returns the size for a queue that has had this traffic. The size of a queue that is not full does not matter.
func (s size) after(t Traffic) size {
	switch {
	case t.Wait > longWait && s.fullOfBulk(t):
		if s == longest {
			return middle
		}
		return shortest
	case t.Wait < shortWait && 2*t.Depth >= float64(s.requests):
		if s == shortest {
			return middle
		}
		return longest
	}
	return s
}
