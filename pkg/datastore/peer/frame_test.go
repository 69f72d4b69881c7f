package peer

import (
	"bufio"
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// SnapshotStream is what a member writes to deliver a snapshot, for tests that spoil it.
func SnapshotStream(t *testing.T, cluster, from, to uint64, content []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	out.Write(greeting{kind: magicSnapshot, cluster: cluster, from: from, to: to}.marshal())
	w := bufio.NewWriter(&out)
	m := raftpb.Message{Type: new(raftpb.MsgSnap), From: new(from), To: new(to), Snapshot: &raftpb.Snapshot{}}
	if _, err := writeMessage(w, &m, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := sendFile(discardConn{}, w, bytes.NewReader(content)); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func FuzzFrames(f *testing.F) {
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	m := raftpb.Message{Type: new(raftpb.MsgApp), From: new(uint64(1)), To: new(uint64(2)), Entries: []*raftpb.Entry{{Index: new(uint64(3)), Data: []byte("x")}}}
	if _, err := writeMessage(w, &m, nil); err != nil {
		f.Fatal(err)
	}
	_ = w.Flush()
	f.Add(out.Bytes())
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0, 0xff, 0xff, 0xff, 1, 2, 3})
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		var buf []byte
		for {
			m, next, err := readMessage(r, buf)
			if err != nil {
				// A length is not believed: memory stays near what was sent.
				if cap(next) > 2*len(data)+2<<20 {
					t.Fatalf("%d bytes made the reader allocate %d", len(data), cap(next))
				}
				break
			}
			buf = next
			var again bytes.Buffer
			w := bufio.NewWriter(&again)
			if _, err := writeMessage(w, &m, nil); err != nil {
				t.Fatalf("a message that was read cannot be written: %v", err)
			}
		}
		if g, err := parseGreeting(data); err == nil {
			if back, err := parseGreeting(g.marshal()); err != nil || back != g {
				t.Fatalf("%v became %v, %v", g, back, err)
			}
		}
	})
}

func FuzzSnapshotStream(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0})
	f.Add([]byte{0, 0, 0, 1, 'x', 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		body := &chunkReader{room: func(int) error { return nil }, conn: discardConn{}, r: bytes.NewReader(data), sum: newSum()}
		var out bytes.Buffer
		n, err := out.ReadFrom(body)
		if err == nil && n > int64(len(data)) {
			t.Fatalf("%d bytes became %d", len(data), n)
		}
	})
}
