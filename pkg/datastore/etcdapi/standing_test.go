package etcdapi_test

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestARequestForProgressAlsoCoversTheNextWrite(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), ProgressNotify: true})
	// On a busy machine a write may come too late for the request, so each round asks again.
	for range 100 {
		asked := m.put(t, "other", "x")
		w.askProgress()
		for r := w.next(); r.Header.Revision < asked; {
			r = w.next()
		}
		written := m.put(t, "other", "x")
		select {
		case r := <-w.received:
			if r.Header.Revision > written || len(r.Events) > 0 {
				t.Fatalf("%v, want progress up to %d", r, written)
			}
			if r.Header.Revision == written {
				return
			}
		case <-time.After(200 * time.Millisecond):
		}
	}
	t.Fatal("no write was followed by progress")
}

func TestARequestForProgressEnds(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), ProgressNotify: true})
	w.askProgress()
	w.next()
	time.Sleep(200 * time.Millisecond)
	m.put(t, "other", "x")
	m.put(t, "k", "x")
	if r := w.next(); len(r.Events) != 1 {
		t.Fatalf("%v, want the event and no progress", r)
	}
}
