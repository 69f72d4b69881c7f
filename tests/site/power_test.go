package site_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/site/history"
)

// powerCuts cuts the power of all boxes again and again.
func powerCuts(t *testing.T, s *scene) {
	cuts, perHistory := cutsWanted(t)
	apply(t, s.all[0], statefulSet("till", len(s.all)))
	awaitPods(t, 60*time.Second, s.all[0], "till", len(s.all), s.all...)
	began, done := time.Now(), 0
	for done < cuts {
		count := min(perHistory, cuts-done)
		ok := t.Run(fmt.Sprint(done+count), func(t *testing.T) {
			s.underLoad(t, fmt.Sprintf("p%d", done), func(t *testing.T, load *history.Load) {
				l := newLedger(t, s.all)
				var since time.Time
				for range count {
					since = s.powerCut(t, l)
				}
				must(t, load.Await(within(t, 90*time.Second, "writes at all servers after the power cut"), 1))
				t.Logf("all servers take writes %.1f s after power was back", time.Since(since).Seconds())
				s.awaitRestart(t, since, "till")
			})
		})
		if !ok {
			return
		}
		done += count
	}
	t.Logf("%d power cuts in %.0f s", done, time.Since(began).Seconds())
}

// powerCut takes the power of all three at an instant of chance, with what was not synced, and gives it back. It returns when that was, once the
// datastores have everything that they had confirmed, and take more.
func (s *scene) powerCut(t *testing.T, l *ledger) time.Time {
	t.Helper()
	stop := l.write(t.Context())
	sleep(t, time.Duration(s.random.IntN(1500))*time.Millisecond)
	cutting := time.Now()
	must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), s.all...))
	stop()
	began := time.Now()
	s.start(t, s.all...)
	started := time.Now()
	l.check(t)
	t.Logf("power cut in %.1f s, boxes on in %.1f s, their datastores in %.1f s", began.Sub(cutting).Seconds(), started.Sub(began).Seconds(), time.Since(started).Seconds())
	return began
}

// ledger is what the datastores of all boxes have confirmed. They are asked past their API servers, which are back seconds later.
type ledger struct {
	boxes       []*lab.Node
	stores      []etcdserverpb.KVClient
	tried, kept []int // by box: the last number that was written through it, and the last that was confirmed
}

func newLedger(t *testing.T, boxes []*lab.Node) *ledger {
	t.Helper()
	l := &ledger{boxes: boxes, tried: make([]int, len(boxes)), kept: make([]int, len(boxes))}
	for _, n := range boxes {
		conn, err := grpc.NewClient("passthrough:"+n.Name(),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, MaxDelay: 100 * time.Millisecond}, MinConnectTimeout: time.Second}),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return n.Dial(ctx, "unix", "/run/atoll/kine.sock")
			}))
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		l.stores = append(l.stores, etcdserverpb.NewKVClient(conn))
	}
	for i := range boxes {
		l.next(t, i)
	}
	return l
}

func (l *ledger) key(box int) []byte { return []byte("/ledger/" + l.boxes[box].Hostname()) }

// put writes the next number through a box.
func (l *ledger) put(ctx context.Context, box int) error {
	l.tried[box]++
	_, err := l.stores[box].Put(ctx, &etcdserverpb.PutRequest{Key: l.key(box), Value: []byte(strconv.Itoa(l.tried[box]))})
	if err == nil {
		l.kept[box] = l.tried[box]
	}
	return err
}

// next puts until one is confirmed.
func (l *ledger) next(t *testing.T, box int) {
	t.Helper()
	eventually(t, 30*time.Second, "the datastore of "+l.boxes[box].Name(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return l.put(ctx, box)
	})
}

// write puts one number after the other through all boxes until one fails or stop is called.
func (l *ledger) write(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i := range l.boxes {
		writers.Go(func() {
			for l.put(ctx, i) == nil {
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

// check wants each box to know what was confirmed to another, and to confirm more.
func (l *ledger) check(t *testing.T) {
	t.Helper()
	for i := range l.boxes {
		other := (i + 1) % len(l.boxes)
		var got string
		eventually(t, 30*time.Second, "the datastore of "+l.boxes[i].Name(), func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			answer, err := l.stores[i].Range(ctx, &etcdserverpb.RangeRequest{Key: l.key(other)})
			if err == nil && len(answer.Kvs) == 1 {
				got = string(answer.Kvs[0].Value)
			}
			return err
		})
		if number, err := strconv.Atoi(got); err != nil || number < l.kept[other] || number > l.tried[other] {
			t.Fatalf("%s knows %q of %s, which had confirmed %d and was asked for %d", l.boxes[i].Name(), got, l.boxes[other].Name(), l.kept[other], l.tried[other])
		}
	}
	for i := range l.boxes {
		l.next(t, i)
	}
}

// awaitRestart waits until all boxes are Ready, and the pods of an app with containers that were started since power was back: what the API says of
// others is from before.
func (s *scene) awaitRestart(t *testing.T, since time.Time, app string) {
	t.Helper()
	s.awaitReady(t, 60*time.Second, s.all...)
	ready := time.Since(since)
	eventually(t, 60*time.Second, "pods running again", func(ctx context.Context) error {
		out, err := s.all[0].Exec(ctx, "atoll", "kubectl", "get", "pods", "-l", "app="+app, "-o",
			`jsonpath={range .items[*]}{.status.conditions[?(@.type=="Ready")].status} {.status.containerStatuses[0].state.running.startedAt}{"\n"}{end}`)
		if err != nil {
			return err
		}
		again := 0
		for line := range strings.Lines(out) {
			isReady, started, _ := strings.Cut(strings.TrimSpace(line), " ")
			if at, err := time.Parse(time.RFC3339, started); err == nil && isReady == "True" && !at.Before(since.Truncate(time.Second)) {
				again++
			}
		}
		if again != len(s.all) {
			return fmt.Errorf("since %s: %s", since.UTC().Format(time.RFC3339), out)
		}
		return nil
	})
	t.Logf("all boxes are Ready %.1f s after power was back, their pods %.1f s", ready.Seconds(), time.Since(since).Seconds())
}

// cutsWanted returns how often to cut power, and how often of that under the same clients. After the last cut of such a history all boxes have to be Ready
// and their pods to run again, which costs as much as a dozen cuts. Before the others only the datastores are waited for: the next cut comes while API
// servers, kubelets and controllers are starting.
func cutsWanted(t *testing.T) (cuts, perHistory int) {
	t.Helper()
	cuts, perHistory = 3, 10 // a hundred take eight minutes of two cores
	if tier.Long() {
		cuts = 1000
	}
	setting := func(name string, usual int) int {
		n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(usual)))
		if err != nil || n < 1 {
			t.Fatalf("%s is %q: it has to be a number from 1 on", name, os.Getenv(name))
		}
		return n
	}
	return setting(envRounds, cuts), setting(envReadyEvery, perHistory)
}
