package etcdctl_test

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

// These are etcdctl's own marks. etcdctl takes the share from the offered rate, which a small machine cannot reach
// with any store, so here the share is taken from etcd's rate.
const (
	minRateShare      = 0.9
	maxSlowestSeconds = 0.5
	maxStddevSeconds  = 0.1
)

var perfReport = regexp.MustCompile(`Throughput\D+(\d+) writes/s\n.*Slowest\D+([\d.]+)s\n.*Stddev\D+([\d.]+)s`)

type perfFigures struct{ writesPerSecond, slowestSeconds, stddevSeconds float64 }

// perf runs `check perf` against the subject and then against etcd, each through a follower of three.
func perf(s shell, _ *cluster.Cluster) {
	if *load == "" {
		s.t.Skip("no -load")
	}
	subject := s.checkPerf()
	etcd := shell{s.t, s.program, startEtcd(s.t)}.checkPerf()
	s.t.Logf("the subject: %+v; etcd: %+v", subject, etcd)
	if miss := subject.missBeside(etcd); miss != "" {
		s.t.Errorf("check perf --load=%s: the subject misses the mark for its %s", *load, miss)
	}
}

// startEtcd returns the endpoint of a follower.
func startEtcd(t *testing.T) string {
	etcd, err := cluster.Find(cluster.Etcd)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c, err := cluster.Start(ctx, cluster.Options{Subject: etcd, Members: 3, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := c.Close()
		if err != nil {
			t.Error(err)
		}
	})
	followers, err := c.Followers(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return followers[0].Endpoint()
}

func (s shell) checkPerf() perfFigures {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	// etcdctl also fails when it misses an absolute mark, so its report decides.
	out, ended := s.command(ctx, "check", "perf", "--load="+*load).CombinedOutput()
	figures, err := parsePerf(string(out))
	if err != nil {
		s.t.Fatalf("check perf at %s (%v): %v", s.endpoint, ended, err)
	}
	return figures
}

func parsePerf(out string) (f perfFigures, err error) {
	m := perfReport.FindStringSubmatch(out)
	if m == nil || strings.Contains(out, "too many errors") {
		return f, fmt.Errorf("no report without errors: %s", out[max(0, len(out)-1000):]) // after the progress bar
	}
	for i, into := range []*float64{&f.writesPerSecond, &f.slowestSeconds, &f.stddevSeconds} {
		*into, err = strconv.ParseFloat(m[i+1], 64)
		if err != nil {
			return f, err
		}
	}
	return f, nil
}

// missBeside names the first figure that misses its mark, or returns "".
func (f perfFigures) missBeside(etcd perfFigures) string {
	switch {
	case f.writesPerSecond < minRateShare*etcd.writesPerSecond:
		return "rate"
	case f.slowestSeconds > max(maxSlowestSeconds, etcd.slowestSeconds):
		return "slowest request"
	case f.stddevSeconds > max(maxStddevSeconds, etcd.stddevSeconds):
		return "standard deviation"
	}
	return ""
}

func TestPerfMarks(t *testing.T) {
	for _, c := range []struct {
		subject, etcd perfFigures
		want          string
	}{
		{perfFigures{899, 0.4, 0.05}, perfFigures{893, 0.1, 0.01}, ""},
		{perfFigures{899, 0.4, 0.05}, perfFigures{1000, 0.1, 0.01}, "rate"},
		{perfFigures{899, 0.6, 0.05}, perfFigures{893, 0.1, 0.01}, "slowest request"},
		{perfFigures{899, 0.4, 0.2}, perfFigures{893, 0.1, 0.01}, "standard deviation"},
		{perfFigures{500, 0.6, 0.2}, perfFigures{520, 0.7, 0.3}, ""},
	} {
		if got := c.subject.missBeside(c.etcd); got != c.want {
			t.Errorf("%+v beside %+v misses %q, want %q", c.subject, c.etcd, got, c.want)
		}
	}
}

func TestPerfReports(t *testing.T) {
	const good = "PASS: Throughput is 899 writes/s\nPASS: Slowest request took 0.400000s\nPASS: Stddev is 0.050000s\n"
	const slow = "FAIL: Throughput too low: 500 writes/s\nSlowest request took too long: 0.6s\nStddev too high: 0.2s\n"
	for out, want := range map[string]perfFigures{good: {899, 0.4, 0.05}, slow: {500, 0.6, 0.2}} {
		if got, err := parsePerf(out); got != want {
			t.Errorf("%q gives %+v, %v", out, got, err)
		}
	}
	for _, out := range []string{"FAIL: too many errors\n" + good, "Error: context deadline exceeded"} {
		if _, err := parsePerf(out); err == nil {
			t.Errorf("%q is accepted", out)
		}
	}
}
