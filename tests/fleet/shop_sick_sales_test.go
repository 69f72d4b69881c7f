package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	// closedAfter is the gap between acknowledged sales from which the shop counts as closed.
	closedAfter = 2 * time.Second
	// usualTarget is the median that the benchmark should show. A slower case keeps its logs.
	usualTarget = 12 * time.Second
	// resumeTarget is how long single refusals still count as the outage, and not against the share afterwards.
	resumeTarget = 30 * time.Second
	// outageTail is how long refusals after an outage still belong to it: the nodes learn of a new pod one by one.
	outageTail = 3 * time.Second
	// steadyAfter is how long sales must have gone on to count as resumed.
	steadyAfter = 20 * time.Second
	leastShare  = 0.99
)

// startCustomers is startTill with sales that do not wait for each other, so that a slow shop gets as many as a quick one.
func startCustomers(t *testing.T, site *lab.Site, address netip.Addr) *salesLog {
	const patience = 3 * time.Second
	l := newSalesLog(t, site, address, patience)
	pending := make(chan chan sale, 64) // the log is ordered by the beginnings
	var selling sync.WaitGroup
	selling.Go(func() {
		defer close(pending)
		var number int64
		for range loop.NowAndEvery(t.Context(), 250*time.Millisecond) {
			number++
			s, done := sale{number: number, began: time.Now()}, make(chan sale, 1)
			pending <- done
			selling.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				answer, err := l.request(ctx, http.MethodPost, fmt.Sprintf("http://%s/sale/%d", l.address, s.number), nil)
				s.ended, s.version, s.err = time.Now(), strings.TrimPrefix(answer, "sold by "), err
				done <- s
			})
		}
	})
	selling.Go(func() {
		for done := range pending {
			s := <-done
			l.mu.Lock()
			l.sales = append(l.sales, s)
			l.mu.Unlock()
		}
	})
	t.Cleanup(selling.Wait)
	return l
}

// takings is what the customers have seen since a sickness began. Durations count from that beginning.
type takings struct {
	length  time.Duration // until the last sale that has ended
	closed  time.Duration // in all
	resumed time.Duration // 0 if no sale has suffered
	// later counts the sales since resumed, and acknowledged those of them that succeeded.
	later, acknowledged int
}

// countTakings takes the sales in the order of their beginnings, and measures by those: a sale that was slow but
// succeeded has not closed the shop.
func countTakings(began time.Time, sales []sale) (t takings) {
	var lastSold time.Duration
	refused := false // since lastSold
	for i, s := range sales {
		t.length = s.began.Sub(began)
		if s.err != nil {
			refused = true
			if i < len(sales)-1 {
				continue
			}
		}
		gap := t.length - lastSold
		closure := refused && gap > closedAfter
		if closure {
			t.closed += gap
		}
		if closure || (refused && (lastSold < resumeTarget || lastSold-t.resumed < outageTail)) {
			t.resumed = t.length
		}
		lastSold, refused = t.length, false
	}
	for _, s := range sales {
		if s.began.Sub(began) < t.resumed {
			continue
		}
		t.later++
		if s.err == nil {
			t.acknowledged++
		}
	}
	return t
}

func (t takings) steady() bool   { return t.length-t.resumed >= steadyAfter }
func (t takings) share() float64 { return float64(t.acknowledged) / float64(max(t.later, 1)) }

func TestCountTakings(t *testing.T) {
	tier.Full(t, time.Second)
	const s = time.Second
	for name, c := range map[string]struct {
		refuses func(second int) bool
		want    takings
	}{
		"no harm":           {func(int) bool { return false }, takings{59 * s, 0, 0, 60, 60}},
		"a failover":        {func(i int) bool { return i >= 2 && i < 12 }, takings{59 * s, 11 * s, 12 * s, 48, 48}},
		"closed to the end": {func(i int) bool { return i >= 2 }, takings{59 * s, 58 * s, 59 * s, 1, 0}},
		"a late closure":    {func(i int) bool { return i >= 40 && i < 45 }, takings{59 * s, 6 * s, 45 * s, 15, 15}},
		"a closure's tail":  {func(i int) bool { return i/10 == 3 || i == 41 }, takings{59 * s, 11 * s, 42 * s, 18, 18}},
		"every fifth fails": {func(i int) bool { return i%5 == 1 }, takings{59 * s, 0, 27 * s, 33, 27}},
	} {
		var began time.Time
		sales := make([]sale, 60)
		for i := range sales {
			sales[i].began = began.Add(time.Duration(i) * s)
			if c.refuses(i) {
				sales[i].err = errors.New("refused")
			}
		}
		if got := countTakings(began, sales); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
