package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/atollhq/atoll/tests/lab/internal/resolver"
	"github.com/atollhq/atoll/tests/lab/internal/wiring"
)

// Every new disk has a search domain and a name server behind the uplink, as DHCP gives them to a shop. The server
// resolves OutsideName and SearchName to Lab.World.
const (
	SearchDomain = "lan.test"
	OutsideName  = "www.outside.test"
	SearchName   = "office." + SearchDomain

	// WildcardDomain resolves every name to Lab.Resolver, and EmptyDomain gives an empty answer for every name.
	WildcardDomain = "wildcard.test"
	EmptyDomain    = "empty.test"
)

// Resolver is the address of the lab's name server. Port 53 of World stays free for a test's own server.
func (l *Lab) Resolver() (netip.Addr, error) {
	r, err := l.record()
	return r.plan().Resolver(), err
}

func startResolver(r record, world wiring.Namespace) error {
	h := helper{args: []string{"resolver", fmt.Sprint(r.ID)}, in: world}
	_, err := h.start(r, func(process) error { return nil }) // the process ends with its control group
	return err
}

// Resolve is the body of the name server of lab id. It waits for a line on in, and reports on out that it listens.
func Resolve(in io.Reader, out io.Writer, id int) error {
	if _, err := bufio.NewReader(in).ReadString('\n'); err != nil {
		return errors.New("the command that builds the lab ended")
	}
	plan := wiring.Plan{Lab: id}
	conn, err := net.ListenPacket("udp", netip.AddrPortFrom(plan.Resolver(), 53).String())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if _, err := fmt.Fprintln(out, "ok"); err != nil {
		return err
	}
	return resolver.Serve(conn, map[string]netip.Addr{
		".": {}, OutsideName + ".": plan.World(), SearchName + ".": plan.World(),
		"*." + WildcardDomain + ".": plan.Resolver(), "*." + EmptyDomain + ".": {},
	})
}
