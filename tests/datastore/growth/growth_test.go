// Package growth_test keeps a store busy with what never ends in a cluster, and looks whether anything grows without end: files, log,
// memory, rows.
package growth_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	_ "modernc.org/sqlite" // the driver

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

var (
	long    = flag.Duration("for", 3*time.Minute, "how long; a third of it passes before anything counts")
	compact = flag.Duration("compact", 10*time.Second, "between compactions, each to the revision of the one before; API servers take 5 minutes")
)

const (
	leaseKeys   = 12
	leaseEvery  = 100 * time.Millisecond
	objects     = 5000
	objectBytes = 3000
	// objectEvery makes all objects be rewritten in a minute and a half.
	objectEvery = 18 * time.Millisecond
	// A watcher pauses whenever it has read as much as is on the way: one keeps up with large messages, one falls behind every compaction.
	slow     = time.Second
	tooSlow  = 20 * time.Second
	slowRoom = 64 << 10 // that a stream of theirs has on the way
	// takes is how many samples are tried in all.
	takes        = 60
	leastSamples = takes / 2
)

func TestGrowth(t *testing.T) {
	subject, err := cluster.FromEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	starting, started := context.WithTimeout(t.Context(), 3*time.Minute)
	defer started()
	c, err := cluster.Start(starting, cluster.Options{Subject: subject, Members: 3, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{c.Members[0].URL(), c.Members[1].URL(), c.Members[2].URL()}, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// All objects are there before anything is measured: that they take room is no growth.
	if err := fill(starting, client); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), *long)
	defer cancel()

	var wg sync.WaitGroup
	defer wg.Wait()
	var behind int
	for name, work := range map[string]func(context.Context, *kubernetes.Client) error{
		"leases": leases, "objects": rewrite, "pods": pods, "compaction": compaction,
		"slow watcher": func(ctx context.Context, _ *kubernetes.Client) error {
			_, err := watchSlowly(ctx, c.Members[0], slow)
			return err
		},
		"watcher that is too slow": func(ctx context.Context, _ *kubernetes.Client) (err error) {
			behind, err = watchSlowly(ctx, c.Members[1], tooSlow)
			return err
		},
	} {
		wg.Go(func() {
			if err := work(ctx, client); err != nil && ctx.Err() == nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	samples := make([][]sample, len(c.Members))
	began := time.Now()
	tick := time.NewTicker(*long / takes)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
			continue
		}
		for i, m := range c.Members {
			s, err := look(ctx, m)
			if err != nil {
				if ctx.Err() == nil {
					t.Error(err)
				}
				continue
			}
			s.at = time.Since(began)
			samples[i] = append(samples[i], s)
		}
	}
	wg.Wait()
	if behind == 0 {
		t.Error("no watcher fell behind a compaction: the members have not seen a slow client")
	}
	for i, m := range c.Members {
		if len(samples[i]) < leastSamples {
			t.Errorf("%s: only %d samples", m.Name, len(samples[i]))
			continue
		}
		for _, row := range rows {
			at, values := row.series(samples[i])
			t.Logf("%s: %s: first %.2f, last %.2f, highest %.2f", m.Name, row.name, values[0], values[len(values)-1], slices.Max(values))
			if by, grows := growth(at, values, row.may); grows {
				t.Errorf("%s: %s goes on growing, by %.2f in the last two thirds of the time", m.Name, row.name, by)
			}
		}
	}
}

// look takes a sample.
func look(ctx context.Context, m *cluster.Member) (sample, error) {
	var s sample
	status, err := m.Status(ctx)
	if err != nil {
		return s, err
	}
	s.inUseMB = float64(status.DbSizeInUse) / 1e6
	s.stateMB = float64(status.DbSize) / 1e6
	err = filepath.WalkDir(m.DataDir(), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // gone since it was listed
		}
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		s.totalMB += float64(info.Size()) / 1e6
		if strings.HasSuffix(path, ".wal") { // segments of the Raft log, etcd's and ours
			s.logMB += float64(info.Size()) / 1e6
		}
		if d.Name() == "state.db" { // ours; the other subjects have none
			s.rows, err = countRows(ctx, path)
		}
		return err
	})
	if err != nil {
		return s, err
	}
	if s.memoryMB, err = procField(m.PID(), "smaps_rollup", "Pss:"); err != nil {
		return s, err
	}
	s.processor, err = processorSeconds(m.PID())
	return s, err
}

// countRows counts the versions of keys that a member's file holds. It only reads: the file belongs to the member.
func countRows(ctx context.Context, path string) (n float64, err error) {
	db, err := sql.Open("sqlite", "file:"+path+"?mode=ro&_pragma=busy_timeout(5000)")
	if err != nil {
		return 0, err
	}
	err = db.QueryRowContext(ctx, "SELECT count(*) FROM log").Scan(&n)
	if err := errors.Join(err, db.Close()); err != nil {
		return 0, fmt.Errorf("count the rows of %s: %w", path, err)
	}
	return n, nil
}

// procField reads a number of kB from a file of /proc, in MB.
func procField(pid int, file, name string) (float64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(data)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == name {
			kb, err := strconv.ParseFloat(fields[1], 64)
			return kb / 1024, err
		}
	}
	return 0, fmt.Errorf("no %s in %s of %d", name, file, pid)
}

// processorSeconds is what a process has used in its life.
func processorSeconds(pid int) (float64, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	user, err := strconv.ParseFloat(fields[11], 64) // both in 1/100 s
	if err != nil {
		return 0, err
	}
	system, err := strconv.ParseFloat(fields[12], 64)
	return (user + system) / 100, err
}

func value(size int) []byte {
	v := make([]byte, size)
	for i := range v {
		v[i] = byte(rand.Uint32())
	}
	return v
}

// put writes whatever is there.
func put(ctx context.Context, c *kubernetes.Client, key string, v []byte) error {
	_, err := c.Client.Put(ctx, key, string(v))
	return err
}

func leases(ctx context.Context, c *kubernetes.Client) error {
	v := value(600)
	tick := time.NewTicker(leaseEvery)
	defer tick.Stop()
	for turn := 0; ; turn++ {
		if err := put(ctx, c, fmt.Sprintf("/registry/leases/%d", turn%leaseKeys), v); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// fill makes all objects.
func fill(ctx context.Context, c *kubernetes.Client) error {
	const writers = 16
	g, ctx := errgroup.WithContext(ctx)
	for w := range writers {
		g.Go(func() error {
			v := value(objectBytes)
			for i := w; i < objects; i += writers {
				if err := put(ctx, c, fmt.Sprintf("/registry/objects/%d", i), v); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

func rewrite(ctx context.Context, c *kubernetes.Client) error {
	v := value(objectBytes)
	tick := time.NewTicker(objectEvery)
	defer tick.Stop()
	for turn := 0; ; turn++ {
		if err := put(ctx, c, fmt.Sprintf("/registry/objects/%d", turn%objects), v); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// pods come and go, each under a new name, and with a lease of a second that ends by itself.
func pods(ctx context.Context, c *kubernetes.Client) error {
	v := value(objectBytes)
	for turn := 0; ctx.Err() == nil; turn++ {
		key := fmt.Sprintf("/registry/pods/%d", turn)
		resp, err := c.OptimisticPut(ctx, key, v, 0, kubernetes.PutOptions{})
		if err != nil {
			return err
		}
		if turn%10 == 0 {
			lease, err := c.Grant(ctx, 2)
			if err != nil {
				return err
			}
			if _, err := c.Client.Put(ctx, fmt.Sprintf("/registry/events/%d", turn), string(v), clientv3.WithLease(lease.ID)); err != nil {
				return err
			}
		}
		time.Sleep(40 * time.Millisecond)
		if deleted, err := c.OptimisticDelete(ctx, key, resp.Revision, kubernetes.DeleteOptions{}); err != nil || !deleted.Succeeded {
			return fmt.Errorf("delete of %s: %v, %w", key, deleted, err)
		}
	}
	return nil
}

// compaction keeps the history of one interval.
func compaction(ctx context.Context, c *kubernetes.Client) error {
	var before int64
	tick := time.NewTicker(*compact)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		resp, err := c.Client.Get(ctx, "x")
		if err != nil {
			return err
		}
		if before > 0 {
			if _, err := c.Compact(ctx, before); err != nil {
				return err
			}
		}
		before = resp.Header.Revision
	}
}

// watchSlowly pauses after each slowRoom bytes or larger message, and returns how often it fell behind a compaction, after which it begins anew. It reads the stream
// itself: clientv3 reads ahead into memory of its own, so that a member never sees a slow client.
func watchSlowly(ctx context.Context, m *cluster.Member, pause time.Duration) (behind int, err error) {
	conn, err := grpc.NewClient(m.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(slowRoom), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return 0, err
	}
	const prefix = "/registry/"
	everything := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), PrevKv: true,
	}}}
	if err := stream.Send(everything); err != nil {
		return 0, err
	}
	for read := 0; ; {
		resp, err := stream.Recv()
		if err != nil {
			return behind, err
		}
		if resp.Canceled {
			if resp.CompactRevision == 0 {
				return behind, fmt.Errorf("the watch was ended: %s", resp.CancelReason)
			}
			behind++
			if err := stream.Send(everything); err != nil {
				return behind, err
			}
		}
		if read += proto.Size(resp); read < slowRoom {
			continue
		}
		read = 0
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return behind, nil
		}
	}
}
