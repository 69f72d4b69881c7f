package fleet_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// sale is one attempt of the shop's till.
type sale struct {
	number       int64
	began, ended time.Time
	version      string // of the till API that acknowledged the sale
	err          error
}

// salesLog posts a numbered sale every 0.2 s from the LAN, each on a new connection, and remembers every outcome.
type salesLog struct {
	netns, address string
	host           string       // sent in place of the address, if set
	reserved       int64        // the numbers up to this one are left to other tills
	patience       atomic.Int64 // a time.Duration, after which a sale counts as refused

	mu       sync.Mutex
	sales    []sale
	forgiven map[int64]bool
}

// request makes one request from the LAN. config is for HTTPS, and may be nil.
func (l *salesLog) request(ctx context.Context, method, url string, config *tls.Config) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}
	transport.DialContext = func(_ context.Context, _, address string) (net.Conn, error) { return dialIn(l.netns, address) }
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
		answer, err := l.request(attempt, http.MethodPost, fmt.Sprintf("http://%s/sale/%d", l.address, number), nil)
		cancel()
		s.ended, s.version, s.err = time.Now(), strings.TrimPrefix(answer, "sold by "), err
		l.mu.Lock()
		l.sales = append(l.sales, s)
		l.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// since returns the sales that began at or after a time.
func (l *salesLog) since(t time.Time) []sale {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, _ := slices.BinarySearchFunc(l.sales, t, func(s sale, t time.Time) int { return s.began.Compare(t) })
	return slices.Clone(l.sales[i:])
}

// refused returns the sales since a time that were not acknowledged.
func (l *salesLog) refused(since time.Time) []sale {
	return slices.DeleteFunc(l.since(since), func(s sale) bool { return s.err == nil })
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

// lost returns the acknowledged sales that the database does not have, except those that forgive has named.
func (l *salesLog) lost(ctx context.Context) ([]sale, error) {
	acknowledged := l.since(time.Time{}) // before the database is read
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	list, err := l.request(ctx, http.MethodGet, "http://"+l.address+"/sales", nil)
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
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range sales {
		l.forgiven[s.number] = true
	}
}
