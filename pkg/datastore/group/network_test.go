package group_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

// fate is what becomes of a message.
type fate struct {
	drop  bool
	delay time.Duration // a message with a delay may be overtaken by others
}

// network joins the members of a group in one process.
type network struct {
	mu      sync.Mutex
	ends    map[uint64]*end
	decide  func(from, to uint64, m *raftpb.Message) fate // nil: everything arrives at once, in order
	wg      sync.WaitGroup
	closing chan struct{}
}

// end is one member's place in a network: its Transport.
type end struct {
	net   *network
	id    uint64
	dir   string
	group *group.Group // nil while it is down

	mu      sync.Mutex
	members []*pb.Member
	links   map[uint64]*link
}

// link carries messages to one member in order.
type link struct {
	queue chan raftpb.Message
}

func newNetwork() *network {
	return &network{ends: map[uint64]*end{}, closing: make(chan struct{})}
}

// close waits for everything that is under way.
func (n *network) close() {
	close(n.closing)
	n.wg.Wait()
}

// end returns a member's place, which is made at the first call.
func (n *network) end(id uint64, dir string) *end {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.ends[id]
	if e == nil {
		e = &end{net: n, id: id, links: map[uint64]*link{}}
		n.ends[id] = e
	}
	e.dir = dir
	return e
}

// up says that a member takes messages; nil: no more.
func (e *end) up(g *group.Group) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.group = g
}

func (n *network) target(id uint64) *group.Group {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.ends[id]; e != nil {
		return e.group
	}
	return nil
}

func (n *network) fate(from, to uint64, m *raftpb.Message) fate {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.decide == nil {
		return fate{}
	}
	return n.decide(from, to, m)
}

func (n *network) setFate(decide func(from, to uint64, m *raftpb.Message) fate) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.decide = decide
}

func (e *end) Members(members []*pb.Member) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.members = members
}

func (e *end) Send(messages []raftpb.Message) {
	for _, m := range messages {
		f := e.net.fate(e.id, m.GetTo(), &m)
		switch {
		case f.drop:
		case f.delay > 0:
			e.net.wg.Go(func() {
				select {
				case <-time.After(f.delay):
					e.net.deliver(m)
				case <-e.net.closing:
				}
			})
		default:
			select {
			case e.link(m.GetTo()).queue <- m:
			default:
				e.report(m.GetTo())
			}
		}
	}
}

func (e *end) report(id uint64) {
	if g := e.net.target(e.id); g != nil {
		g.ReportUnreachable(id)
	}
}

func (e *end) link(to uint64) *link {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.links[to]
	if l == nil {
		l = &link{queue: make(chan raftpb.Message, 4096)}
		e.links[to] = l
		e.net.wg.Go(func() {
			for {
				select {
				case m := <-l.queue:
					e.net.deliver(m)
				case <-e.net.closing:
					return
				}
			}
		})
	}
	return l
}

// deliver gives a copy of a message to its member, as a wire would.
func (n *network) deliver(m raftpb.Message) {
	to := n.target(m.GetTo())
	if to == nil {
		if from := n.target(m.GetFrom()); from != nil {
			from.ReportUnreachable(m.GetTo())
		}
		return
	}
	if to.Removed(m.GetFrom()) {
		if from := n.target(m.GetFrom()); from != nil {
			from.ReportRemoved(m.GetTo())
		}
		return
	}
	data, err := proto.Marshal(&m)
	if err != nil {
		panic(err)
	}
	var got raftpb.Message
	if err := proto.Unmarshal(data, &got); err != nil {
		panic(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = to.Process(ctx, got)
}

func (e *end) SendSnapshot(m raftpb.Message, path string, done func()) {
	e.net.wg.Go(func() {
		defer done()
		err := e.sendSnapshot(m, path)
		if g := e.net.target(e.id); g != nil {
			g.ReportSnapshot(m.GetTo(), err == nil)
		}
	})
}

func (e *end) sendSnapshot(m raftpb.Message, path string) error {
	f := e.net.fate(e.id, m.GetTo(), &m)
	select {
	case <-time.After(f.delay):
	case <-e.net.closing:
		return errors.New("network is closed")
	}
	to := e.net.target(m.GetTo())
	if f.drop || to == nil {
		return errors.New("snapshot lost")
	}
	e.net.mu.Lock()
	dir := e.net.ends[m.GetTo()].dir
	e.net.mu.Unlock()
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.CreateTemp(dir, "incoming-*")
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	if err := errors.Join(out.Sync(), out.Close()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return to.ReceiveSnapshot(ctx, m, filepath.Clean(out.Name()))
}
