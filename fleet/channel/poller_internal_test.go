package channel

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestPollerResumesEveryWait(t *testing.T) {
	write := func(_ *poller, _ uint64, _, far *os.File) error { _, err := far.WriteString("x"); return err }
	hangUp := func(_ *poller, _ uint64, _, far *os.File) error { return far.Close() }
	closeNear := func(p *poller, id uint64, near, _ *os.File) error { defer p.wake(id); return near.Close() }
	for name, row := range map[string]struct {
		event      func(p *poller, id uint64, near, far *os.File) error
		beforeWait bool
	}{
		"bytes arrive": {write, false}, "bytes have arrived": {write, true},
		"the peer closes": {hangUp, false}, "the peer has closed": {hangUp, true},
		"the hub closes": {closeNear, false}, "the hub has closed": {closeNear, true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			p, err := newPoller()
			check(err)
			defer p.close()
			const sockets = 300 // more than one batch of events
			p.lastID = 1<<32 - sockets/2
			resumed := make(chan struct{}, sockets)
			for range sockets {
				fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
				check(err)
				id, near, far := p.newID(), os.NewFile(uintptr(fds[0]), "near"), os.NewFile(uintptr(fds[1]), "far")
				t.Cleanup(func() { _ = errors.Join(near.Close(), far.Close()) })
				socket, err := near.SyscallConn()
				check(err)
				if row.beforeWait {
					check(row.event(p, id, near, far))
				}
				p.await(id, socket, func() { resumed <- struct{}{} })
				if !row.beforeWait {
					check(row.event(p, id, near, far))
				}
			}
			for i := range sockets {
				select {
				case <-resumed:
				case <-time.After(time.Minute):
					t.Fatalf("%d of %d waits have ended", i, sockets)
				}
			}
		})
	}
}
