package hostnet

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// faultGrace hides a fault that the next check no longer finds, such as a link that vanished during a check.
	faultGrace = 2 * time.Second
	noteFor    = time.Hour
	// announceBurst repairs of an entry are logged at once, and then one a minute, in case a program undoes each.
	announceBurst = 20

	findCause = "find the program that changes the host's network, for example with `nft monitor` and `ip monitor`"
)

// Ledger records repairs, and the faults that remain. It is safe for concurrent use.
type Ledger struct {
	log    *slog.Logger
	events chan string

	mu       sync.Mutex
	accounts map[ID]*account
}

type account struct {
	repairs  int
	repaired time.Time
	announce *rate.Limiter
	fault    error
	since    time.Time
	logged   bool
}

// NewLedger returns an empty ledger.
func NewLedger(log *slog.Logger) *Ledger {
	l := &Ledger{log: log, events: make(chan string, 64), accounts: map[ID]*account{}}
	for _, e := range List() {
		l.accounts[e.ID] = &account{announce: rate.NewLimiter(rate.Every(time.Minute), announceBurst)}
	}
	return l
}

// Reporter returns the function that takes the result of each check of an entry: the objects that were repaired, and
// what is still wrong.
func (l *Ledger) Reporter(id ID) func(repaired []string, fault error) {
	return func(repaired []string, fault error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		a := l.accounts[id]
		if a.fault == nil {
			a.since, a.logged = time.Now(), false
		}
		a.fault = fault
		if a.failing() && !a.logged {
			a.logged = true
			l.log.Error("host network not repaired", "entry", id, "err", fault)
		}
		if len(repaired) == 0 {
			return
		}
		a.repairs, a.repaired = a.repairs+1, time.Now()
		if a.announce.Allow() {
			what := prose.Some(repaired, 5)
			l.log.Warn("host network repaired", "entry", id, "what", what, "repairs", a.repairs)
			select {
			case l.events <- fmt.Sprintf("%s: repaired %s", id, what):
			default: // the node has no API client yet
			}
		}
	}
}

func (a *account) failing() bool { return a.fault != nil && time.Since(a.since) >= faultGrace }

// Repairs returns how often an entry was repaired since the process started.
func (l *Ledger) Repairs(id ID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.accounts[id].repairs
}

// Problems returns the entries that are damaged.
func (l *Ledger) Problems() (errs []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range List() {
		if a := l.accounts[e.ID]; a.failing() {
			err := fmt.Errorf("the host's network is not repaired (%s): %v", e.ID, a.fault) //nolint:errorlint // one remedy
			errs = append(errs, remedy.Wrap(err, "%s", cmp.Or(remedy.Of(a.fault), findCause)))
		}
	}
	return errs
}

// Notes names the entries that were repaired recently.
func (l *Ledger) Notes() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var recent []string
	for _, e := range List() {
		if a := l.accounts[e.ID]; a.repairs > 0 && time.Since(a.repaired) < noteFor {
			recent = append(recent, string(e.ID))
		}
	}
	if len(recent) == 0 {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("the host's network was repaired within the last hour: %s", prose.List(recent)),
		"if this recurs, %s", findCause)}
}
