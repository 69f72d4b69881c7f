package fleet_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// sale is one attempt of the shop's till.
type sale struct {
	number       int64
	began, ended time.Time
	version      string // of the till API that acknowledged the sale
	err          error
}

// pooledNumbers is where the numbers of the pooled till begin.
const pooledNumbers = 2e9

// salesLog posts a numbered sale every 0.2 s from the LAN, each on a new connection, and remembers every outcome.
type salesLog struct {
	netns, address string
	host           string       // sent in place of the address, if set
	reserved       int64        // the numbers up to this one are left to other tills
	patience       atomic.Int64 // a time.Duration, after which a sale counts as refused

	prefix string            // of the routes; it chooses how the till API reaches the database
	kept   http.RoundTripper // if set, the sales go through it, and their connections are kept alive
	// pooled is the till beside this one that keeps all its connections, if there is one. lost and forgive include it.
	pooled *salesLog

	mu       sync.Mutex
	sales    []sale
	forgiven map[int64]bool
}

// another returns the log of a further till on the same LAN, which has not started.
func (l *salesLog) another(prefix string, reserved int64, patience time.Duration) *salesLog {
	other := &salesLog{netns: l.netns, address: l.address, host: l.host, prefix: prefix, reserved: reserved, forgiven: map[int64]bool{}}
	other.patience.Store(int64(patience))
	return other
}

// startPooled adds a till with the defaults of ordinary software: kept-alive HTTP, and a pool to the database.
func (l *salesLog) startPooled(t *testing.T) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.Proxy, transport.DialContext = nil, l.dial
	t.Cleanup(transport.CloseIdleConnections)
	l.pooled = l.another("/pooled", pooledNumbers, time.Duration(l.patience.Load()))
	l.pooled.kept = transport
	l.pooled.start(t)
}

// tills returns this log, and that of the pooled till.
func (l *salesLog) tills() []*salesLog {
	if l.pooled == nil {
		return []*salesLog{l}
	}
	return []*salesLog{l, l.pooled}
}

// setPatience applies to the pooled till too.
func (l *salesLog) setPatience(patience time.Duration) (before time.Duration) {
	before = time.Duration(l.patience.Load())
	for _, till := range l.tills() {
		till.patience.Store(int64(patience))
	}
	return before
}

// start sells until the test ends, or until stop is called.
func (l *salesLog) start(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var selling sync.WaitGroup
	selling.Go(func() { l.run(ctx) })
	stop = func() { cancel(); selling.Wait() }
	t.Cleanup(stop)
	return stop
}

func (l *salesLog) dial(_ context.Context, _, address string) (net.Conn, error) {
	return dialIn(l.netns, address)
}

// request makes one request from the LAN, on a new connection. config is for HTTPS, and may be nil.
func (l *salesLog) request(ctx context.Context, method, url string, config *tls.Config) (string, error) {
	return l.send(ctx, &http.Transport{DisableKeepAlives: true, TLSClientConfig: config, DialContext: l.dial}, method, url)
}

func (l *salesLog) sell(ctx context.Context, number int64) (string, error) {
	url := fmt.Sprintf("http://%s%s/sale/%d", l.address, l.prefix, number)
	if l.kept != nil {
		return l.send(ctx, l.kept, http.MethodPost, url)
	}
	return l.request(ctx, http.MethodPost, url, nil)
}

func (l *salesLog) send(ctx context.Context, transport http.RoundTripper, method, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return "", err
	}
	request.Host = cmp.Or(l.host, request.Host)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.160s", response.Status, strings.Join(strings.Fields(string(body)), " "))
	}
	return string(body), err
}

func (l *salesLog) run(ctx context.Context) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for number := l.reserved + 1; ; number++ {
		s := sale{number: number, began: time.Now()}
		attempt, cancel := context.WithTimeout(ctx, time.Duration(l.patience.Load()))
		answer, err := l.sell(attempt, number)
		cancel()
		if ctx.Err() != nil {
			return // nobody has refused this sale
		}
		s.ended, s.version, s.err = time.Now(), strings.TrimPrefix(answer, "sold by "), err
		l.add(s)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// add keeps the sales in the order of their beginnings.
func (l *salesLog) add(s sale) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sales = slices.Insert(l.sales, l.index(s.began), s)
}

// index returns the place of the first sale that began at or after a time. The caller holds mu.
func (l *salesLog) index(t time.Time) int {
	i, _ := slices.BinarySearchFunc(l.sales, t, func(s sale, t time.Time) int { return s.began.Compare(t) })
	return i
}

// since returns the sales that began at or after a time.
func (l *salesLog) since(t time.Time) []sale {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.sales[l.index(t):])
}

// refused returns the sales since a time that were not acknowledged.
func (l *salesLog) refused(since time.Time) []sale {
	return slices.DeleteFunc(l.since(since), func(s sale) bool { return s.err == nil })
}

// slowest returns how long the slowest sale since a time took.
func (l *salesLog) slowest(since time.Time) (slowest time.Duration) {
	for _, s := range l.since(since) {
		slowest = max(slowest, s.ended.Sub(s.began))
	}
	return slowest
}

// streak returns the newest sale, and for how long all sales before it have had the same outcome.
func (l *salesLog) streak() (last sale, length time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, s := range slices.Backward(l.sales) {
		if i == len(l.sales)-1 {
			last = s
		}
		if (s.err == nil) != (last.err == nil) {
			break
		}
		length = last.ended.Sub(s.began)
	}
	return last, length
}

// selling returns nil if every sale of the last two seconds has been acknowledged, and those began after a time.
func (l *salesLog) selling(after time.Time) error {
	if last, length := l.streak(); last.err != nil || min(length, last.began.Sub(after)) < 2*time.Second {
		return errors.Join(fmt.Errorf("no two seconds of sales at %s/sale", l.prefix), last.err)
	}
	return nil
}

// resumed returns the end of the last trouble since a fault: of the first sale after the last refusal, or of the last
// gap of over a second between acknowledgements. steady says that sales have gone on since then, for some time at least.
func (l *salesLog) resumed(fault time.Time, atLeast time.Duration) (at time.Time, steady bool) {
	return l.resumedBy(time.Now(), fault, atLeast)
}

func (l *salesLog) resumedBy(now, fault time.Time, atLeast time.Duration) (at time.Time, steady bool) {
	const longestGap = time.Second
	at, sold, refused := fault, fault, false
	for _, s := range l.since(fault.Add(-longestGap)) {
		if s.err != nil {
			refused = true
			continue
		}
		if s.ended.After(at) && (refused || s.ended.Sub(sold) > longestGap) {
			at = s.ended
		}
		if refused = false; s.ended.After(sold) {
			sold = s.ended
		}
	}
	return at, !refused && now.Sub(sold) <= longestGap && now.Sub(at) >= atLeast
}

// outage is a run of refused sales, from the start of the first to the end of the next acknowledged one.
type outage struct {
	from, to time.Time
	causes   map[string]int
}

func (o outage) String() string {
	return fmt.Sprintf("%.1f s from %s: %v", o.to.Sub(o.from).Seconds(), o.from.UTC().Format("15:04:05.0"), o.causes)
}

func (l *salesLog) outages(since time.Time) (all []outage) {
	open := false
	for _, s := range l.since(since) {
		if s.err != nil && !open {
			all = append(all, outage{from: s.began, causes: map[string]int{}})
		}
		if s.err != nil || open {
			all[len(all)-1].to = s.ended
		}
		if open = s.err != nil; open {
			all[len(all)-1].causes[s.err.Error()]++
		}
	}
	return all
}

// lost returns the acknowledged sales that the database does not have, the oldest first, except those that forgive has named.
func (l *salesLog) lost(ctx context.Context) (all []sale, err error) {
	for _, till := range l.tills() {
		lost, err := till.lostOwn(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, lost...)
	}
	slices.SortStableFunc(all, func(a, b sale) int { return a.ended.Compare(b.ended) })
	return all, nil
}

func (l *salesLog) lostOwn(ctx context.Context) ([]sale, error) {
	acknowledged := l.since(time.Time{}) // before the database is read
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	list, err := l.request(ctx, http.MethodGet, "http://"+l.address+l.prefix+"/sales", nil)
	if err != nil {
		return nil, err
	}
	stored := map[int64]bool{}
	for field := range strings.FieldsSeq(list) {
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return nil, err
		}
		stored[n] = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(acknowledged, func(s sale) bool { return s.err != nil || stored[s.number] || l.forgiven[s.number] }), nil
}

// forgive takes sales whose loss the product has announced out of later checks.
func (l *salesLog) forgive(sales []sale) {
	for _, till := range l.tills() {
		till.mu.Lock()
		for _, s := range sales {
			till.forgiven[s.number] = true
		}
		till.mu.Unlock()
	}
}
