package state_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

func objectKey(i int) []byte {
	return fmt.Appendf(nil, "/registry/pods/namespace-%03d/pod-%08d", i%50, i)
}

func object() []byte {
	value := make([]byte, 1024)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return value
}

// fillStore puts n objects of 1 KiB, 500 in a batch.
func (s *store) fillStore(n int) {
	s.t.Helper()
	for from := 0; from < n; from += 500 {
		var batch []state.Command
		for i := from; i < min(n, from+500); i++ {
			s.index++
			batch = append(batch, state.Command{Index: s.index, Term: 1, Request: &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: objectKey(i), Value: object()}}})
		}
		if _, err := s.Apply(batch); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := s.Flush(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// update is what kube-apiserver sends: a put under the condition that nobody else did.
func update(key, value []byte, revision int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	}}
}

func BenchmarkApplyPut(b *testing.B) {
	for _, size := range []int{1, 64} {
		b.Run(fmt.Sprint("batch ", size), func(b *testing.B) {
			s := newStore(b, state.Config{})
			s.fillStore(30000)
			value := object()
			batch := make([]state.Command, size)
			b.ReportAllocs()
			n := 0
			for b.Loop() {
				for i := range batch {
					s.index++
					batch[i] = state.Command{Index: s.index, Term: 1, Local: true, Request: &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: objectKey(n * 7919 % 30000), Value: value}}}
					n++
				}
				if _, err := s.Apply(batch); err != nil {
					b.Fatal(err)
				}
				if n%100000 < size {
					b.StopTimer()
					s.must(compact(func() int64 { r, _ := s.Revision(); return r }()))
					b.StartTimer()
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n), "ns/put")
		})
	}
}

func BenchmarkApplyUpdate(b *testing.B) {
	s := newStore(b, state.Config{})
	s.fillStore(30000)
	value := object()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.index++
		r := update(objectKey(i*7919%30000), value, 1)
		res, err := s.Apply([]state.Command{{Index: s.index, Term: 1, Local: true, Request: r}})
		if err != nil || res[0].Err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRange(b *testing.B) {
	for _, where := range []struct {
		name string
		cfg  state.Config
	}{{"memory", state.Config{CacheBytes: 100 << 20}}, {"file", state.Config{CacheBytes: 1, RingBytes: 1}}} {
		s := newStore(b, where.cfg)
		s.fillStore(30000)
		read := func(name string, request func(i int) *pb.RangeRequest, want int) {
			b.Run(name+" "+where.name, func(b *testing.B) {
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					resp, err := s.Range(context.Background(), request(i))
					if err != nil || len(resp.Kvs) != want {
						b.Fatal(err, len(resp.Kvs))
					}
				}
			})
		}
		read("get", func(i int) *pb.RangeRequest { return &pb.RangeRequest{Key: objectKey(i * 7919 % 30000)} }, 1)
		read("list 500 of 30000", func(i int) *pb.RangeRequest {
			return &pb.RangeRequest{Key: fmt.Appendf(nil, "/registry/pods/namespace-%03d/", i%50), RangeEnd: []byte("/registry/pods0"), Limit: 500}
		}, 500)
		read("list namespace of 600", func(i int) *pb.RangeRequest {
			p := fmt.Appendf(nil, "/registry/pods/namespace-%03d", i%50)
			return &pb.RangeRequest{Key: append(p, '/'), RangeEnd: append(p[:len(p):len(p)], '0')}
		}, 600)
		read("list all 30000", func(int) *pb.RangeRequest {
			return &pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0")}
		}, 30000)
		read("count 30000", func(int) *pb.RangeRequest {
			return &pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0"), CountOnly: true}
		}, 0)
	}
}

func BenchmarkOpen(b *testing.B) {
	s := newStore(b, state.Config{})
	s.fillStore(100000)
	if err := s.Close(context.Background()); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		again, err := state.Open(context.Background(), state.Config{Dir: s.dir}, quiet())
		if err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		_ = again.Close(context.Background())
		b.StartTimer()
	}
}

// BenchmarkSnapshot is what a blank member waits for, but for the network.
func BenchmarkSnapshot(b *testing.B) {
	s := newStore(b, state.Config{})
	s.fillStore(100000)
	path := filepath.Join(s.dir, "snapshot")
	for b.Loop() {
		if _, err := s.Snapshot(b.Context(), path); err != nil {
			b.Fatal(err)
		}
		if err := s.Install(b.Context(), path); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkFlush(b *testing.B) {
	s := newStore(b, state.Config{FlushEvery: time.Hour})
	s.fillStore(30000)
	value := object()
	for n := 0; b.Loop(); {
		b.StopTimer()
		batch := make([]state.Command, 4000) // fewer than would start a flush by themselves
		for i := range batch {
			s.index++
			n++
			batch[i] = state.Command{Index: s.index, Term: 1, Request: &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: objectKey(n * 7919 % 30000), Value: value[:700]}}}
		}
		if _, err := s.Apply(batch); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if err := s.Flush(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkHashKV(b *testing.B) {
	s := newStore(b, state.Config{})
	s.fillStore(30000)
	for b.Loop() {
		s.hash()
	}
}

// TestMemory holds 100,000 objects of 1 KiB, all of them read once.
func TestMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 100 MB")
	}
	before := heap()
	s := newStore(t, state.Config{})
	s.fillStore(100000)
	if resp, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil || resp.Count != 100000 {
		t.Fatal(err)
	}
	loaded := heap() - before
	s = s.reopen()
	empty := heap() - before
	t.Logf("%.1f MB with full caches, %.1f MB after a restart: %+v", loaded, empty, s.Status())
	if loaded > 60 {
		t.Errorf("100,000 objects take %.1f MB", loaded)
	}
}

// heap is in MB, garbage excluded.
func heap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / 1e6
}
