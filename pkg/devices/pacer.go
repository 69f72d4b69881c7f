package devices

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// backToBack is the gap after an answer within which a request says something about the need for a pause.
	backToBack = 50 * time.Millisecond
	// A trial has only two steps, because a property rests for a minute after ignoredAfter misses.
	shortPause   = 125 * time.Millisecond
	longestPause = 500 * time.Millisecond
	// toleratedMisses in a row count as lost packets, at a pause that has worked.
	toleratedMisses = 2
	retrialAfter    = 10 * time.Minute
)

// pacer learns the pause that the units of one connection need between an answer and the next request. A pause is kept
// only if it gets the missed property answered, so a property that a device always ignores does not slow the line.
type pacer struct {
	paces      map[succession]*pace
	lastUnit   byte
	answeredAt time.Time // zero after a miss
}

// succession keeps two cases apart, because a device rests only after its own answers, and a gateway after all.
type succession struct {
	unit     byte
	afterOwn bool
}

type pace struct {
	pause, kept time.Duration        // differ during a trial
	missed      string               // the property that decides the trial
	tolerance   int                  // misses left before a trial; 0 until the pause has worked
	gaveUpAt    map[string]time.Time // by property
}

func (c *pacer) paceOf(unit byte) *pace {
	key := succession{unit, unit == c.lastUnit}
	if c.paces == nil {
		c.paces = map[succession]*pace{}
	}
	if c.paces[key] == nil {
		c.paces[key] = &pace{gaveUpAt: map[string]time.Time{}}
	}
	return c.paces[key]
}

// read calls ask with the pause to make first. ask returns when the unit answered, or fails. A configured pause wins.
func (c *pacer) read(unit byte, property string, configured time.Duration, ask func(pause time.Duration) (time.Time, error)) error {
	p, follows := c.paceOf(unit), time.Since(c.answeredAt) < backToBack
	answeredAt, err := ask(cmp.Or(configured, p.pause))
	if err == nil {
		if follows {
			p.answer(property)
		}
		c.lastUnit, c.answeredAt = unit, answeredAt
		return nil
	}
	c.answeredAt = time.Time{}
	if follows && unit == c.lastUnit && p.tolerance == 0 {
		err = fmt.Errorf("%w; if the device needs a rest between requests, raise pauseMilliseconds", err)
	}
	if follows && configured == 0 {
		p.miss(property, time.Now())
	}
	return err
}

// beforeWrite returns the longest pause until a shorter one has worked, because a missed command is not sent again.
func (c *pacer) beforeWrite(unit byte, configured time.Duration) time.Duration {
	if p := c.paceOf(unit); p.tolerance > 0 {
		return cmp.Or(configured, p.pause)
	}
	return cmp.Or(configured, longestPause)
}

func (p *pace) answer(property string) {
	if p.missed == "" || p.missed == property {
		p.kept, p.missed, p.tolerance = p.pause, "", toleratedMisses
	}
}

func (p *pace) miss(property string, now time.Time) {
	switch {
	case now.Sub(p.gaveUpAt[property]) < retrialAfter:
	case p.tolerance > 0:
		p.tolerance--
	case p.pause == 0:
		p.pause, p.missed = shortPause, property
	case p.pause < longestPause:
		p.pause, p.missed = longestPause, property
	default:
		p.pause, p.missed, p.gaveUpAt[property] = p.kept, "", now
	}
}
