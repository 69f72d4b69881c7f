package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

// connectTimeout covers the lookup and all addresses of a target.
const connectTimeout = 10 * time.Second

func (s *Service) prepareTunnel(ctx context.Context, r session.Request) (_ action, discard func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addrs, err := s.allowedAddresses(ctx, r.Target)
	if err != nil {
		return nil, nil, err
	}
	if r.Hold {
		return func(_ context.Context, conn *stream.Conn) (string, error) {
			<-conn.Done()
			return "closed", conn.Err()
		}, func() {}, nil
	}
	var target net.Conn
	for _, addr := range addrs { // the checked addresses, because a second lookup could give others
		dialer := net.Dialer{Timeout: connectTimeout / time.Duration(min(len(addrs), 4))}
		if target, err = dialer.DialContext(ctx, "tcp", addr.String()); err == nil {
			break
		}
	}
	if err != nil {
		return nil, nil, refusal(http.StatusFailedDependency, fmt.Errorf("node %s cannot connect to %s: %w", s.cfg.Node, r.Target, err))
	}
	return func(_ context.Context, conn *stream.Conn) (string, error) {
		in, out, err := stream.Join(conn, target)
		return fmt.Sprintf("closed after %d bytes to %s and %d back", in, target.RemoteAddr(), out), err
	}, func() { _ = target.Close() }, nil
}

// allowedAddresses returns at least one address. A refusal does not reveal what an unlisted name resolves to.
func (s *Service) allowedAddresses(ctx context.Context, target string) (allowed []netip.AddrPort, err error) {
	host, port, err := session.SplitTarget(target)
	if err != nil {
		return nil, err
	}
	var addrs []netip.Addr
	switch addr, parseErr := netip.ParseAddr(host); {
	case !s.cfg.Allow.Allows(session.Tunnel):
	case parseErr == nil:
		addrs = append(addrs, addr)
	case host == "localhost":
		addrs = append(addrs, netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback())
	default:
		addrs, err = s.cfg.Resolve(ctx, host)
	}
	if short, ok := strings.CutSuffix(host, ".svc."+s.cfg.Domain()); ok && !s.cfg.Allow.Names(host, port) {
		host = short + ".svc" // as the list may spell the Service
	}
	for _, addr := range addrs {
		if s.cfg.Allow.AllowsTarget(host, addr, port) {
			allowed = append(allowed, netip.AddrPortFrom(addr.Unmap(), port))
		}
	}
	switch {
	case len(allowed) > 0:
		return allowed, nil
	case s.cfg.Allow.Names(host, port):
		err = cmp.Or(err, errors.New("its addresses are loopback or link-local, which must be listed by address"))
		return nil, refusal(http.StatusFailedDependency, fmt.Errorf("node %s cannot resolve %s: %w", s.cfg.Node, host, err))
	}
	return nil, s.notAllowed(target)
}
