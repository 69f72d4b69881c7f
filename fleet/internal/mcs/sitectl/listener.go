package sitectl

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// reportAfter keeps a target that fails now and then from rewriting the status of its import with every connection.
const reportAfter = 2 * time.Second

var errNotImported = errors.New("the Service is no longer imported")

// listener takes the connections to one target.
type listener struct {
	*net.TCPListener
	target  flow.Target
	retired atomic.Bool            // the import is gone; the port is only held
	failure atomic.Pointer[string] // of the latest connection: nil before the first, empty after a success
	pending atomic.Bool            // a report is due
}

func (l *listener) port() int32 { return int32(l.Addr().(*net.TCPAddr).AddrPort().Port()) }

func (m *importer) openListener(ctx context.Context, target flow.Target, port uint16) (err error) {
	if !m.address.IsValid() {
		if m.address, err = m.cfg.Address(ctx); err != nil {
			return fmt.Errorf("find this node's address in the pod network: %w", err)
		}
	}
	socket, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(netip.AddrPortFrom(m.address, port)))
	if err != nil {
		return fmt.Errorf("listen for an imported Service: %w", err)
	}
	l := &listener{TCPListener: socket, target: target}
	m.listeners[target] = l
	m.accepting.Go(func() { m.accept(ctx, l) })
	return nil
}

func (m *importer) accept(ctx context.Context, l *listener) {
	for {
		client, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as too many open files
			time.Sleep(100 * time.Millisecond)
			continue
		}
		ctx, cut := context.WithCancelCause(ctx)
		conn := &connection{target: l.target, cut: cut}
		if !m.isInside(ctx, client.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()) {
			cut(nil)
			flow.Reset(client)
		} else if err := m.open.add(conn); err != nil {
			cut(nil)
			m.refuse(l, client, err)
		} else {
			go func() { // connections.close waits for it
				defer m.open.remove(conn)
				defer cut(nil)
				m.serve(ctx, l, client)
			}()
		}
	}
}

func (m *importer) serve(ctx context.Context, l *listener, client *net.TCPConn) {
	if l.retired.Load() {
		flow.Reset(client)
		return
	}
	dialCtx, cancel := context.WithTimeout(ctx, flow.ClientTimeout)
	defer cancel()
	remote, err := stream.Dial(dialCtx, m.cfg.Hub, m.cfg.HubURL+l.target.Path(), nil)
	if err != nil {
		m.refuse(l, client, explainDial(err))
		return
	}
	m.note(l, "")
	self := flow.Caller{Site: m.cfg.Site()}
	m.ledger.Opened(self, l.target, "")
	from, to := flow.Carry(ctx, remote, serviceimport.Confirming(client))
	m.ledger.Closed(self, l.target, to, from)
}

func explainDial(err error) error {
	var refused *stream.RefusedError
	switch {
	case !errors.As(err, &refused):
		return remedy.Wrap(errors.New("the hub does not answer"), "check this site's uplink with `atoll status`")
	case refused.Status == http.StatusNotFound:
		return remedy.Wrap(errors.New("the hub cannot relay Services"), "upgrade atoll on the hub")
	}
	return err
}

func (m *importer) refuse(l *listener, client *net.TCPConn, err error) {
	flow.Reset(client)
	m.note(l, explain(err))
	m.ledger.Refused(flow.Caller{Site: m.cfg.Site()}, l.target, "", err)
}

func (m *importer) note(l *listener, failure string) {
	if last := l.failure.Swap(&failure); (last == nil || *last != failure) && l.pending.CompareAndSwap(false, true) {
		time.AfterFunc(reportAfter, func() {
			l.pending.Store(false)
			m.changed()
		})
	}
}
