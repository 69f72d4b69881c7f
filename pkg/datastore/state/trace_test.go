package state_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// TestTrace gives the answers that etcd 3.6.16 gave: requests of generator were carried out by its own applier
// (server/etcdserver/apply over server/storage/mvcc), each followed by a read. The file holds, each with its length before it:
// command, error, response, range request, error, response; and so on.
func TestTrace(t *testing.T) {
	for _, row := range []struct {
		name   string
		cfg    state.Config
		reopen int // after so many commands, again and again
	}{
		{name: "in memory", cfg: state.Config{FlushEvery: time.Hour}},
		{name: "from the file", cfg: state.Config{CacheBytes: 1, RingBytes: 1, FlushEvery: time.Millisecond}},
		{name: "restarts", cfg: state.Config{CacheBytes: 200, RingBytes: 200}, reopen: 37},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := newStore(t, row.cfg)
			f, err := os.Open("testdata/etcd-3.6.16.trace.gz")
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			unzipped, err := gzip.NewReader(f)
			if err != nil {
				t.Fatal(err)
			}
			trace := bufio.NewReader(unzipped)
			n := 0
			for ; ; n++ {
				command, ok := field(t, trace)
				if !ok {
					break
				}
				s.compareCommand(n, command, trace)
				s.compareRange(n, trace)
				if row.reopen > 0 && n%row.reopen == 0 {
					s = s.reopen()
				}
			}
			if n < 1000 {
				t.Errorf("the trace has %d commands only", n)
			}
		})
	}
}

func field(t testing.TB, r *bufio.Reader) ([]byte, bool) {
	t.Helper()
	n, err := binary.ReadUvarint(r)
	if errors.Is(err, io.EOF) {
		return nil, false
	}
	data := make([]byte, n)
	if _, err := io.ReadFull(r, data); err != nil {
		t.Fatal(err)
	}
	return data, true
}

func (s *store) compareCommand(n int, data []byte, trace *bufio.Reader) {
	s.t.Helper()
	r := &pb.InternalRaftRequest{}
	if err := proto.Unmarshal(data, r); err != nil {
		s.t.Fatal(err)
	}
	answer, err := s.do(r)
	wantErr, _ := field(s.t, trace)
	want, _ := field(s.t, trace)
	if got := encode(s.t, answer); text(err) != string(wantErr) || !bytes.Equal(got, want) {
		s.t.Fatalf("command %d: %v\n got %v %v\nwant %s %q", n, r, err, answer, wantErr, want)
	}
}

func (s *store) compareRange(n int, trace *bufio.Reader) {
	s.t.Helper()
	data, _ := field(s.t, trace)
	r := &pb.RangeRequest{}
	if err := proto.Unmarshal(data, r); err != nil {
		s.t.Fatal(err)
	}
	resp, err := s.Range(s.t.Context(), r)
	wantErr, _ := field(s.t, trace)
	want, _ := field(s.t, trace)
	var got []byte
	if err == nil {
		got = encode(s.t, resp)
	}
	if text(err) != string(wantErr) || !bytes.Equal(got, want) {
		s.t.Fatalf("read %d: %v\n got %v %v\nwant %s %q", n, r, err, resp, wantErr, want)
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// encode leaves out headers that the trace does not have: etcd's front fills them.
func encode(t testing.TB, answer any) []byte {
	t.Helper()
	switch m := answer.(type) {
	case nil:
		return nil
	case *pb.LeaseGrantResponse:
		m.Header = nil
	case *pb.LeaseRevokeResponse:
		m.Header = nil
	case *pb.AlarmResponse:
		m.Header = nil
	}
	data, err := proto.Marshal(answer.(proto.Message))
	if err != nil {
		t.Fatal(err)
	}
	return data
}
