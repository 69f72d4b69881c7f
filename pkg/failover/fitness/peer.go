package fitness

import (
	"slices"
	"time"
)

const (
	// An answer is late after slowAnswer, or after promptAnswer if the link has lost or delayed a packet. Only the kernel's
	// figures tell a bad link from a busy CPU, which may delay an answer by as much and harm nobody.
	promptAnswer = 125 * time.Millisecond
	slowAnswer   = 500 * time.Millisecond
	// slowLink exceeds the 40 ms by which a kernel may delay its acknowledgement.
	slowLink = 100 * time.Millisecond
	// slowerWork is how many times as long as the observer's own hardware a server's work must wait to count against it.
	slowerWork = 4
	// delayLasts is how long a reported delay counts before and after its report. A failure counts until it is denied.
	delayLasts = 3 * time.Second
	// failingFor is how long one missed proof makes a server count as failing.
	failingFor = 2 * time.Second
	// RestartPatience is how long an announced restart may take, and how long pods stay on a server without atoll.
	RestartPatience = 3 * time.Minute
)

// Answer is the result of asking a server.
type Answer struct {
	Report
	Retransmitted bool          // a packet of the exchange was sent again
	RoundTrip     time.Duration // between the kernels, smoothed
}

// peer is what this server knows of another. Its methods take the time, and do no I/O.
type peer struct {
	answers, work timeline
	asking        time.Time // when the open question was asked; zero without one
	excusedUntil  time.Time
	unanswered    bool // the last question
	unsupported   bool
	ended         bool          // atoll has not been ready since its last process ended
	wake          chan struct{} // for the goroutine that asks the replicator

	report     Report
	reportedAt time.Time
	downAt     time.Time // when atoll was last known to have ended, or to be starting
	lossAt     time.Time // of the last late answer with a retransmission
	delayAt    time.Time // of the last late answer over a slow link
	stopped    string
	trouble    Trouble // the last one, which may be over
	troubleAt  time.Time
	hungSince  time.Time
	crashes    [crashLimit]time.Time // the latest first
}

// newPeer excuses a first absence, because servers start at different times after a power cut.
func newPeer(now time.Time) *peer {
	return &peer{excusedUntil: now.Add(RestartPatience), wake: make(chan struct{}, 1)}
}

func (p *peer) absence(at time.Time) condition {
	if at.Before(p.excusedUntil) {
		return excused
	}
	return absent
}

// noteSilence closes the open question without an answer.
func (p *peer) noteSilence() {
	p.answers.set(p.asking, p.absence(p.asking))
	p.asking, p.unanswered = time.Time{}, true
}

// noteAnswer closes the open question. ownDelay is how long the observer's own disk or CPU takes.
func (p *peer) noteAnswer(now time.Time, a Answer, ownDelay time.Duration) {
	if a.Stopping && p.excusedUntil.IsZero() {
		p.excusedUntil = now.Add(RestartPatience)
	}
	took, restarting := now.Sub(p.asking), a.Starting || a.Stopping
	condition := fine
	switch {
	case restarting, p.unanswered && took > promptAnswer: // the end of an absence is part of it
		condition = p.absence(p.asking)
	case took > promptAnswer && a.RoundTrip > slowLink: // a delay that begins also causes retransmissions
		condition, p.delayAt = late, now
	case took > promptAnswer && a.Retransmitted:
		condition, p.lossAt = late, now
	case took > slowAnswer:
		condition = late
	case took > promptAnswer:
		condition = strained
	}
	p.answers.set(p.asking, condition)
	if a.Starting {
		p.noteEnd(now)
	}
	if !restarting {
		p.excusedUntil, p.ended = time.Time{}, false
	}
	p.asking, p.unanswered, p.unsupported, p.hungSince = time.Time{}, false, false, time.Time{}
	p.report, p.reportedAt = a.Report, now
	statement := a.Statement
	if !statement.Trouble.Exists() && a.Suspicion.Exists() && p.tally(now, longWindow).Late >= negligible {
		statement.Trouble = a.Suspicion // confirmed, although its harm comes only in short fits
	}
	p.noteStatement(now, statement, ownDelay)
}

// noteEnd takes a closed port, or the answer of a new process, as proof of a crash, unless the restart is excused.
func (p *peer) noteEnd(now time.Time) {
	if !p.ended && p.absence(now) == absent {
		copy(p.crashes[1:], p.crashes[:])
		p.crashes[0] = now
	}
	p.ended, p.downAt = true, now
}

func (p *peer) noteStatement(now time.Time, s Statement, ownDelay time.Duration) {
	if s.Stopped != "" {
		p.stopped = s.Stopped
	}
	began := now.Add(-min(s.Trouble.Delay, delayLasts)) // the whole wait counts, or short fits would never add up
	switch t := s.Trouble; {
	case !t.Exists():
		p.work.set(now, fine)
		return
	case t.Delay > 0 && t.Delay < slowerWork*ownDelay:
		p.work.set(began, hindered)
	default:
		p.work.set(began, troubled)
	}
	// A slow disk is quick now and then, and its symptoms must not take its place as the cause.
	if !s.Trouble.Symptom || p.trouble.Symptom || now.Sub(p.troubleAt) > delayLasts {
		p.trouble, p.troubleAt = s.Trouble, now
	}
}

// noteHang counts the wait for a replicator that has not answered as late work. A server that gets out an answer now
// and then would otherwise pass for one whose volumes work, and keep its pods.
func (p *peer) noteHang(asked, now time.Time, ownDelay time.Duration) {
	trouble := hangs()
	if p.trouble.Delay > 0 && now.Sub(p.troubleAt) < recentWindow { // the last answer has given the likely cause
		trouble = p.trouble
	}
	trouble.Delay = now.Sub(asked)
	p.noteStatement(now, Statement{Trouble: trouble}, ownDelay)
	p.troubleAt = now
}

func hangs() Trouble {
	return symptom("its processes hang", "switch the machine off and on; if this recurs, check its disk and memory")
}

// expire ends a delay that is no longer reported.
func (p *peer) expire(now time.Time) {
	if p.trouble.Delay > 0 && now.Sub(p.troubleAt) > delayLasts {
		p.work.set(now, fine)
	}
}

func (p *peer) tally(now time.Time, window time.Duration) (t Tally) {
	answers := p.answers
	if !p.asking.IsZero() && now.Sub(p.asking) > slowAnswer {
		answers = slices.Clone(answers)
		answers.set(p.asking, p.absence(p.asking))
	}
	answers.addTo(&t, now.Add(-window), now)
	p.work.addTo(&t, now.Add(-window), now)
	for _, at := range p.crashes {
		if now.Sub(at) < window {
			t.Crashes++
		}
	}
	return t
}

// undecided reports whether a tally shows a fault that has begun or ended within recentWindow.
func (t Tally) undecided() bool {
	worst := max(t.missed()+t.Strained, t.Hindered)
	return worst > 0 && worst < recentWindow
}

func (p *peer) record(now time.Time) Record {
	last := p.tally(now, failingFor)
	r := Record{
		Recent: p.tally(now, recentWindow), Long: p.tally(now, longWindow), Stopped: p.stopped,
		Failing: last.missed()+last.Excused+last.Hindered > 0,
	}
	if r.Failing || r.Recent.Troubled > 0 {
		r.Trouble = p.cause(now, r.Recent)
	}
	return r
}

// cause names what most likely lies behind a failing server's record.
func (p *peer) cause(now time.Time, recent Tally) Trouble {
	answering := now.Sub(p.reportedAt) < absenceCap
	switch {
	case recent.Hindered > 0 && !p.trouble.Symptom:
		return p.trouble
	case p.report.Suspicion.Exists():
		return p.report.Suspicion
	case recent.Late >= negligible && now.Sub(p.lossAt) < recentWindow/2 && now.Sub(p.delayAt) > failingFor:
		return symptom("its network link loses packets", "replace its cable, and try another port of the switch")
	case recent.Late >= negligible && now.Sub(p.delayAt) < recentWindow/2:
		return symptom("its network link is slow", "check its speed with `ethtool`, and what else uses it; replace its cable, and try another port of the switch")
	case recent.Hindered > troubleFactor*recent.missed(): // an atoll that stutters also reports symptoms
		return p.trouble
	case answering && recent.Absent+recent.Excused == 0 && now.Sub(p.downAt) > recentWindow:
		return symptom(slowAnswers, "check its CPU load, temperature and memory, and then its link")
	case !p.hungSince.IsZero():
		return hangs()
	}
	return symptom("atoll does not answer there, or only at times",
		"check its power and its cable; if the machine runs, read atoll's log, check its load, and restart atoll or the machine")
}

func symptom(cause, remedy string) Trouble {
	return Trouble{Cause: cause, Remedy: remedy, Symptom: true}
}
