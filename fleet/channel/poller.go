package channel

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// poller waits for the sockets of all idle sites with one goroutine. A goroutine for each would take 3 KiB a site, and
// every garbage collection would walk their stacks.
type poller struct {
	file    *os.File // an epoll instance, which Go's own poller watches
	epoll   syscall.RawConn
	running sync.WaitGroup

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]func()
}

func newPoller() (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an epoll instance: %w", err)
	}
	err = unix.SetNonblock(fd, true) // or package os does not poll it
	p := &poller{file: os.NewFile(uintptr(fd), "epoll"), waiting: map[uint64]func(){}}
	if err == nil {
		err = p.file.SetReadDeadline(time.Time{}) // fails if Go's poller has not taken the file
	}
	if err == nil {
		p.epoll, err = p.file.SyscallConn()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("watch an epoll instance: %w", err), p.file.Close())
	}
	p.running.Go(p.run)
	return p, nil
}

func (p *poller) run() {
	events := make([]unix.EpollEvent, 128)
	_ = p.epoll.Read(func(fd uintptr) (done bool) { // ends when the file is closed
		for {
			n, err := unix.EpollWait(int(fd), events, 0)
			for _, e := range events[:max(n, 0)] {
				p.wake(uint64(uint32(e.Pad))<<32 | uint64(uint32(e.Fd)))
			}
			if n < len(events) && !errors.Is(err, unix.EINTR) {
				return false
			}
		}
	})
}

// newID names a socket. Its file descriptor would not do, because the next connection reuses that.
func (p *poller) newID() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastID++
	return p.lastID
}

// await calls resume once, in a new goroutine: when the socket is readable or broken, at wake, or at once if the socket
// cannot be watched. The kernel forgets a closed socket without an event, so wake must follow every close.
func (p *poller) await(id uint64, socket syscall.RawConn, resume func()) {
	p.mu.Lock()
	p.waiting[id] = resume
	p.mu.Unlock()
	armed := false
	_ = p.epoll.Control(func(epoll uintptr) { // either call fails only for a closed file, and leaves armed false
		_ = socket.Control(func(fd uintptr) {
			event := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLONESHOT, Fd: int32(id), Pad: int32(id >> 32)}
			err := unix.EpollCtl(int(epoll), unix.EPOLL_CTL_MOD, int(fd), &event)
			if errors.Is(err, unix.ENOENT) {
				err = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_ADD, int(fd), &event)
			}
			armed = err == nil
		})
	})
	if !armed {
		p.wake(id)
	}
}

// wake ends the wait for a socket, if there is one.
func (p *poller) wake(id uint64) {
	p.mu.Lock()
	resume := p.waiting[id]
	delete(p.waiting, id)
	p.mu.Unlock()
	if resume != nil {
		go resume()
	}
}

// close is called when no socket is awaited any more. It may be repeated.
func (p *poller) close() {
	_ = p.file.Close() // it has no data to lose
	p.running.Wait()
}
