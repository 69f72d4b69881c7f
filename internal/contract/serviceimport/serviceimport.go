// Package serviceimport is what the ingress proxy knows of a Service that the fleet agent imports from another site.
//
// An import accepts a connection before it asks the hub, so a successful connect proves nothing. A client that must
// know whether the other site is there before it sends a request calls Confirm first.
package serviceimport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Label marks a derived Service or EndpointSlice with the name of its ServiceImport.
const Label = "atoll.dev/service-import"

// TradeCheckAgent is the User-Agent of trade checks, for which an import never stands in for missing pods.
const TradeCheckAgent = "atoll-trade-check"

// Service names the Service that is derived from an import of exactly one site.
func Service(name string) string { return name + "-clusterset" }

// The question is no valid start of HTTP or TLS, so an app refuses it if an agent before 0.4 passes it on.
const (
	question = "\x00atoll import 1: connected?\r\n"
	answer   = "\x00yes"
)

// Confirm returns nil once a new connection to an import reaches the exported Service. The Service sees none of it.
func Confirm(conn net.Conn, timeout time.Duration) error {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	got := make([]byte, len(answer))
	_, err := io.WriteString(conn, question)
	if err == nil {
		_, err = io.ReadFull(conn, got)
	}
	if err != nil {
		return fmt.Errorf("reach the other site: %w", err)
	}
	if string(got) != answer {
		return errors.New("the import does not confirm connections")
	}
	return conn.SetDeadline(time.Time{})
}

// Confirming wraps a client's connection that has reached the exported Service, and answers the client's Confirm.
func Confirming(client *net.TCPConn) net.Conn { return &confirming{TCPConn: client} }

type confirming struct {
	*net.TCPConn
	begun bool
}

// Read looks at the first segment alone. Waiting for more would stall a protocol that begins like the question.
func (c *confirming) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	first := !c.begun
	if c.begun = true; !first || string(p[:n]) != question {
		return n, err
	}
	if _, err := io.WriteString(c.TCPConn, answer); err != nil {
		return 0, err
	}
	return c.TCPConn.Read(p)
}
