// Package timesync tells how wrong the clock of this machine is, by other nodes and by NTP servers, and sets it when it is clearly wrong.
//
// Keeping a clock right is the business of the host's own service (chrony, systemd-timesyncd): a Watcher never touches a clock that the kernel calls
// synchronised. Where nothing keeps it, a Watcher does: by NTP, by the hub, by nodes whose clocks are kept, or else by the site's clock in the middle, so
// that the boxes agree at least. Small offsets are slewed, larger ones stepped. Boxes of shops boot in 1970 or 2099, or with the local time in
// a clock that should hold UTC, with no internet and nobody to type `date -s`. Judge, which decides, is pure.
//
// Nothing is on disk; package pki remembers the last time seen. Failure: without sources, or with sources that contradict one
// another, nothing is done and Problems says so.
package timesync

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Source is something that can be asked for the time.
type Source interface {
	Name() string
	Ask(ctx context.Context) (Sample, error)
}

// Config is what a Watcher needs.
type Config struct {
	Sources func() []Source // asked anew in each round: other nodes come and go
	Built   time.Time       // when this program was built: it cannot be earlier; zero when not known
	Stepped func()          // called after the clock was set; may be nil

	Settings     Settings              // zero: DefaultSettings
	Now          func() time.Time      // nil: time.Now
	Blank        func() bool           // whether this node belongs to no site yet; nil: it does
	Set          func(time.Time) error // nil: the machine's clock, and Slew too
	Slew         func(time.Duration) error
	Synchronised func() bool // whether something keeps the clock right; nil: the kernel is asked
}

const (
	askTimeout = 3 * time.Second
	soon       = 5 * time.Second  // between rounds while nobody is known whose clock is kept right
	manyRounds = 24               // of these, after which the pause grows: a box without a line asks for ever
	later      = 10 * time.Minute // otherwise
	stepPause  = 10 * time.Minute // between two steps
	mostSteps  = 3                // then something else sets the clock, too
	quiet      = 24 * time.Hour   // without a step, after which they are counted anew
	backAfter  = 5 * time.Minute  // for so long an NTP server may yet say that the others are behind, and not this clock ahead
)

// New returns the component. It is ready after the first round, whatever that found, so that what needs a halfway right clock can wait
// for it.
func New(cfg Config, log *slog.Logger) *Watcher {
	if cfg.Settings == (Settings{}) {
		cfg.Settings = DefaultSettings()
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Blank == nil {
		cfg.Blank = func() bool { return false }
	}
	if cfg.Set == nil {
		cfg.Set, cfg.Slew = setClock, slewClock
	}
	if cfg.Synchronised == nil {
		cfg.Synchronised = synchronised
	}
	return &Watcher{cfg: cfg, log: log.With("component", "timesync")}
}

// Watcher looks at the clock of this machine.
type Watcher struct {
	cfg Config
	log *slog.Logger

	// Of Run:
	asked    map[string]bool // in the last round; by name
	lastStep time.Time       // monotonic
	ahead    time.Time       // since when the clocks of the site say that this one is ahead; monotonic
	slewing  bool

	mu     sync.Mutex
	status Status
}

// Status is what is known.
type Status struct {
	Verdict
	At     time.Time // of the verdict, by this machine's clock
	Steps  int       // lately
	SetErr error     // why the clock could not be set
}

// Status returns it.
func (w *Watcher) Status() Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// Problems returns what a person should know.
func (w *Watcher) Problems() []error {
	s := w.Status()
	const set = "let a time service such as chrony keep the clock, or set it with `date -s`"
	switch {
	case s.SetErr != nil && surely(s.Verdict) > w.cfg.Settings.TellOver:
		return []error{remedy.Wrap(fmt.Errorf("the clock is off by %s and cannot be set: %w", span(s.Offset), s.SetErr), "set it with `date -s`; in a container, on the host")}
	case s.Steps >= mostSteps && s.Action == Step:
		return []error{remedy.Wrap(fmt.Errorf("the clock was set %d times and is off by %s again", s.Steps, span(s.Offset)), "find out what else sets it, such as the hypervisor or a time service with a wrong server")}
	case s.Action == Tell:
		return []error{remedy.Wrap(fmt.Errorf("%s", s.Why), set)}
	}
	return nil
}

// Name implements run.Component.
func (*Watcher) Name() string { return "timesync" }

// Run implements run.Component.
func (w *Watcher) Run(ctx context.Context, ready func()) error {
	rounds := 0
	for {
		known := w.round(ctx)
		ready()
		rounds++
		pause := retry.Exact(soon, later/2, rounds-manyRounds)
		if known {
			pause, rounds = later, 0
		}
		w.pause(ctx, pause)
		if ctx.Err() != nil {
			return nil
		}
	}
}

// pause waits for the next round. It ends early when there is a source that was not asked: another node, or a router that is up at last.
func (w *Watcher) pause(ctx context.Context, d time.Duration) {
	look := soon
	if w.cfg.Blank() { // it waits for the time of the site that it joins
		look = time.Second
	}
	for left := d; left > 0; left -= look {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(left, look)):
		}
		if slices.ContainsFunc(w.cfg.Sources(), func(s Source) bool { return !w.asked[s.Name()] }) {
			return
		}
	}
}

// round asks everybody, judges, and acts. It reports whether the time is known for sure. Nodes that nothing keeps right are not enough: boxes
// without a clock of their own start days behind and agree with each other, before the router lets them ask anybody else.
func (w *Watcher) round(ctx context.Context) bool {
	samples := w.ask(ctx)
	if ctx.Err() != nil {
		return true
	}
	local := Local{Now: w.cfg.Now(), Built: w.cfg.Built, Synchronised: w.cfg.Synchronised(), Blank: w.cfg.Blank()}
	v := w.notBackYet(local, w.cfg.Settings.Judge(local, samples))
	w.mu.Lock()
	before := w.status
	w.status.Verdict, w.status.At = v, local.Now
	if time.Since(w.lastStep) > quiet {
		w.status.Steps = 0
	}
	steps := w.status.Steps
	w.mu.Unlock()
	if v.Action != before.Action && v.Why != "" {
		w.log.Info("time", "action", string(v.Action), "offset", v.Offset, "bound", v.Bound, "why", v.Why)
	}
	w.slew(local, v)
	if v.Action == Step && steps < mostSteps && (w.lastStep.IsZero() || time.Since(w.lastStep) >= stepPause) {
		w.step(local, v)
	}
	return v.Known && (v.Kept || local.Synchronised) && v.Action != Step // look soon whether it is right now, by our step or a person's
}

// notBackYet has a clock that is ahead of a site where nothing is kept right wait before it is set back. After a power cut boxes without a clock of their
// own are behind by as long as it took, and may be the majority, until the router lets them ask an NTP server.
func (w *Watcher) notBackYet(local Local, v Verdict) Verdict {
	if v.Action != Step || v.Kept || local.Blank || v.Offset > 0 || v.Offset < -w.cfg.Settings.FarOver {
		w.ahead = time.Time{}
		return v
	}
	if w.ahead.IsZero() {
		w.ahead = time.Now()
	}
	if time.Since(w.ahead) < backAfter {
		v.Action, v.Why = Tell, fmt.Sprintf("the clock is ahead by %s by %s; it is set back in some minutes, unless a time server knows better", span(v.Offset), list(v.Agree))
	}
	return v
}

// step sets the clock.
func (w *Watcher) step(local Local, v Verdict) {
	w.lastStep = time.Now()
	to := w.cfg.Now().Add(v.Offset)
	err := w.cfg.Set(to)
	w.mu.Lock()
	w.status.SetErr = err
	if err == nil {
		w.status.Steps++
	}
	w.mu.Unlock()
	if err != nil {
		w.log.Warn("the clock cannot be set", "to", to, "err", err)
		return
	}
	w.log.Warn("the clock was set", "from", local.Now.UTC(), "to", to.UTC(), "sources", v.Agree)
	if w.cfg.Stepped != nil {
		w.cfg.Stepped()
	}
}

// slew has the clock run faster or slower, or no more so when that is not due, such as since a time service keeps it.
func (w *Watcher) slew(local Local, v Verdict) {
	by := time.Duration(0)
	if v.Action == Slew {
		by = v.Offset
	}
	if w.cfg.Slew == nil || (by == 0 && !w.slewing) {
		return
	}
	err := w.cfg.Slew(by)
	w.slewing = err == nil && by != 0
	w.log.Debug("the clock is slewed", "by", by, "from", local.Now.UTC(), "err", err)
}

// ask asks all sources at once.
func (w *Watcher) ask(ctx context.Context) []Sample {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	var out []Sample
	w.asked = map[string]bool{}
	for _, s := range w.cfg.Sources() {
		w.asked[s.Name()] = true
		wg.Go(func() {
			sample, err := s.Ask(ctx)
			if err != nil {
				w.log.Debug("no time", "source", s.Name(), "err", err)
				return
			}
			sample.Source = s.Name()
			mu.Lock()
			defer mu.Unlock()
			out = append(out, sample)
		})
	}
	wg.Wait()
	return out
}

func setClock(to time.Time) error {
	ts := unix.NsecToTimespec(to.UnixNano())
	return unix.ClockSettime(unix.CLOCK_REALTIME, &ts)
}

// slewClock has the kernel take an offset away, by half a millisecond a second. The next call takes the place of what is left of it.
func slewClock(by time.Duration) error {
	_, err := unix.Adjtimex(&unix.Timex{Modes: unix.ADJ_OFFSET_SINGLESHOT, Offset: by.Microseconds()})
	return err
}

// synchronised asks the kernel whether a time service keeps the clock.
func synchronised() bool {
	var t unix.Timex // with no mode set, the call only reads
	state, err := unix.Adjtimex(&t)
	return err == nil && state >= 0 && t.Status&unix.STA_UNSYNC == 0
}
