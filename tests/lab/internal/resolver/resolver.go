// Package resolver is the name server at the far end of the lab's uplinks. It never forwards.
package resolver

import (
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// Serve answers from hosts until conn fails. A key is a name with its final dot, or "*." and a domain for all other
// names in that domain. The zero address gives an empty answer.
func Serve(conn net.PacketConn, hosts map[string]netip.Addr) error {
	for packet := make([]byte, 1500); ; {
		size, from, err := conn.ReadFrom(packet)
		if err != nil {
			return err
		}
		var query dnsmessage.Message
		if err := query.Unpack(packet[:size]); err != nil || len(query.Questions) != 1 {
			continue
		}
		if reply, err := answer(query, hosts).Pack(); err == nil {
			_, _ = conn.WriteTo(reply, from) // the uplink may be cut
		}
	}
}

func answer(query dnsmessage.Message, hosts map[string]netip.Addr) *dnsmessage.Message {
	q := query.Questions[0]
	m := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, RecursionDesired: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	name := strings.ToLower(q.Name.String())
	addr, known := hosts[name]
	for !known && name != "" {
		_, name, _ = strings.Cut(name, ".")
		addr, known = hosts["*."+name]
	}
	switch {
	case !known:
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA && addr.Is4():
		header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 5}
		m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: addr.As4()}}}
	}
	return m
}
