package lab_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

func TestKilledNodeSendsNothing(t *testing.T) {
	slow := lab.Shape{From: lab.Quality{Delay: time.Millisecond}}
	for _, c := range []struct {
		name string
		// connect prepares a link of n, which has power, and returns the address of n there.
		connect func(n, peer *lab.Node) (netip.Addr, error)
	}{
		{"LAN", func(n, _ *lab.Node) (netip.Addr, error) { return n.Address(), nil }},
		{"shaped LAN", func(n, _ *lab.Node) (netip.Addr, error) { return n.Address(), n.ShapeLAN(slow) }},
		{"second LAN", func(n, peer *lab.Node) (netip.Addr, error) {
			return n.SecondAddress(), errors.Join(n.AddSecondLAN(), peer.AddSecondLAN())
		}},
		// The answers take the modem, because the peer is in another site.
		{"modem", func(n, _ *lab.Node) (netip.Addr, error) {
			return n.Address(), errors.Join(n.AddModem(), n.UseModem(true))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, lab.Options{Sites: 2, Nodes: 3})
			ctx := testContext(t)
			dying, peer := l.Site(1).Nodes()[:2], l.Site(1).Node(3)
			if c.name == "modem" {
				peer = l.Site(2).Node(1)
			}
			must(t, peer.PowerOn(ctx))
			for range 2 { // the second time shows that the links come back
				var kept []net.Conn
				for _, n := range dying {
					must(t, n.PowerOn(ctx))
					address, err := c.connect(n, peer)
					must(t, err)
					kept = append(kept, keepConnection(t, peer, n, address))
				}
				must(t, l.Kill(ctx, dying...))
				for i, conn := range kept {
					must(t, conn.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
					if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Errorf("the peer of %s reads: %v", dying[i].Name(), err)
					}
				}
			}
		})
	}
	t.Run("cable out", func(t *testing.T) {
		n := newLab(t, lab.Options{}).Site(1).Node(1)
		must(t, n.PowerOn(testContext(t)))
		must(t, n.SetCable(false))
		must(t, n.Kill(testContext(t)))
	})
}

// keepConnection returns a connection from peer to a process on n, which has answered once and waits for more.
func keepConnection(t *testing.T, peer, n *lab.Node, address netip.Addr) net.Conn {
	t.Helper()
	run(t, n, "sh", "-c", "setsid nc -ll -p 7 -e cat >/dev/null 2>&1 & until netstat -ltn | grep -q ':7 '; do sleep 0.01; done")
	conn, err := peer.Dial(testContext(t), "tcp", netip.AddrPortFrom(address, 7).String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, err = fmt.Fprintln(conn, "hello")
	must(t, err)
	_, err = bufio.NewReader(conn).ReadString('\n')
	must(t, err)
	return conn
}
