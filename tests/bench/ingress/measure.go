package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

// load is one run of wrk.
type load struct{ perSecond, p99Millis, cpuMicros float64 }

// wrkScript prints the figures in a form that needs no unit parsing.
const wrkScript = `done = function(s, latency)
  local e = s.errors
  io.write(string.format("figures %d %d %d %d\n", s.requests, s.duration, latency:percentile(99),
    e.connect + e.read + e.write + e.status + e.timeout))
end
`

// routePause is longer than the 2 s for which Traefik holds back a second change, so each route is an isolated change.
const routePause = 2500 * time.Millisecond

func (b *bench) measure(ctx context.Context, subjects []*subject) error {
	if err := b.write("figures.lua", wrkScript); err != nil {
		return err
	}
	time.Sleep(routePause)
	if err := shareCPUGroup(subjects); err != nil {
		return err
	}
	// Round zero warms up. The subjects alternate, so that a change of the machine's speed affects all of them.
	for round := range b.rounds + 1 {
		duration := b.duration
		if round == 0 {
			duration = 2 * time.Second
		}
		for _, s := range subjects {
			plain, err := b.wrk(ctx, s, "http", plainHost, s.httpPort, duration)
			if err != nil {
				return err
			}
			secure, err := b.wrk(ctx, s, "https", secureHost, s.httpsPort, duration)
			if err != nil {
				return err
			}
			if round > 0 {
				s.http, s.https = append(s.http, plain), append(s.https, secure)
			}
		}
	}
	for i := range b.routes {
		for _, s := range subjects {
			host, began := fmt.Sprintf("new%d.example", i), time.Now()
			if err := s.addRoute(ctx, host); err != nil {
				return err
			}
			if err := b.awaitRoute(ctx, s, host); err != nil {
				return err
			}
			s.routeMillis = append(s.routeMillis, time.Since(began).Seconds()*1000)
		}
		time.Sleep(routePause)
	}
	return nil
}

func (b *bench) wrk(ctx context.Context, s *subject, scheme, host string, port int, duration time.Duration) (load, error) {
	pids, err := s.pids()
	if err != nil || len(pids) == 0 {
		return load{}, errors.Join(fmt.Errorf("find the processes of %s", s.name), err)
	}
	before := gauge.CPU(pids)
	out, err := b.inNode(ctx, "wrk", "--threads=1", "--timeout=10s", "--connections="+strconv.Itoa(b.connections),
		"--duration="+strconv.Itoa(int(duration.Seconds())), "--script="+filepath.Join(b.dir, "figures.lua"),
		"--header=Host: "+host, fmt.Sprintf("%s://localhost:%d/", scheme, port)).CombinedOutput()
	cpuSeconds := gauge.CPU(pids) - before
	var requests, micros, p99Micros, failures float64
	_, figures, _ := strings.Cut(string(out), "figures ")
	_, scanErr := fmt.Sscan(figures, &requests, &micros, &p99Micros, &failures)
	if err := errors.Join(err, scanErr); err != nil || failures > 0 || requests == 0 {
		return load{}, errors.Join(fmt.Errorf("wrk against %s over %s:\n%s", s.name, scheme, out), err)
	}
	s.residentMiB = max(s.residentMiB, residentMiB(pids))
	l := load{requests / micros * 1e6, p99Micros / 1e3, cpuSeconds / requests * 1e6}
	fmt.Fprintf(os.Stderr, "%-14s %-5s %6.0f requests/s, p99 %5.1f ms, %4.0f µs of CPU each\n", s.name, scheme, l.perSecond, l.p99Millis, l.cpuMicros)
	return l, nil
}

// residentMiB uses Pss, so that the pages that nginx's processes share count once.
func residentMiB(pids []int) (sum float64) {
	for _, pid := range pids {
		pss, _, _ := gauge.Memory(pid) // a worker may have exited
		sum += pss
	}
	return sum
}

func (b *bench) awaitRoute(ctx context.Context, s *subject, host string) error {
	return poll(ctx, func() error { return b.expect(ctx, s, host, http.StatusOK) })
}

func (b *bench) expect(ctx context.Context, s *subject, host string, status int) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d/", b.node.Address(), s.httpPort), nil)
	if err != nil {
		return err
	}
	request.Host = host
	response, err := b.client.Do(request)
	if err != nil {
		return fmt.Errorf("%s: %w; logs are in %s", s.name, err, b.dir)
	}
	defer response.Body.Close()
	size, err := io.Copy(io.Discard, response.Body)
	if response.StatusCode != status || (status == http.StatusOK && size != backendBodyBytes) {
		return fmt.Errorf("%s answers %s with %s and %d bytes; logs are in %s", s.name, host, response.Status, size, b.dir)
	}
	return err
}

func poll(ctx context.Context, attempt func() error) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(2 * time.Millisecond) {
		if err := attempt(); err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}
