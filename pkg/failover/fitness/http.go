package fitness

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"

	"golang.org/x/sys/unix"
)

// MaxMessageBytes bounds a report, a statement or an order. An order for 250 pods takes 10 KiB.
const MaxMessageBytes = 64 << 10

// Decode reads one message of another server.
func Decode[T Report | Statement | Order](r io.Reader) (message T, err error) {
	err = json.NewDecoder(io.LimitReader(r, MaxMessageBytes)).Decode(&message)
	return message, err
}

// Fetch asks for the Report at url. client should keep its connection, and share it with no other traffic.
func Fetch(ctx context.Context, client *http.Client, url string) (Answer, error) {
	var conn net.Conn
	var before uint32
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		conn = info.Conn
		if info.Reused {
			before = tcpInfo(conn).Total_retrans
		}
	}})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Answer{}, err
	}
	response, err := client.Do(request)
	if err != nil {
		return Answer{}, err
	}
	defer func() {
		_, _ = io.CopyN(io.Discard, response.Body, MaxMessageBytes) // keeps the connection
		_ = response.Body.Close()
	}()
	if response.StatusCode == http.StatusNotFound {
		return Answer{}, ErrUnsupported
	}
	if response.StatusCode != http.StatusOK {
		return Answer{}, fmt.Errorf("ask for a fitness report: %s", response.Status)
	}
	report, err := Decode[Report](response.Body)
	info := tcpInfo(conn)
	// A lost answer counts as a retransmission too, because it carries the acknowledgement of the question.
	return Answer{Report: report, Retransmitted: info.Total_retrans > before, RoundTrip: time.Duration(info.Rtt) * time.Microsecond}, err
}

// tcpInfo returns what the kernel knows of a connection, or zeros.
func tcpInfo(conn net.Conn) (info unix.TCPInfo) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return info
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return info
	}
	_ = raw.Control(func(fd uintptr) { // a closed connection has no figures
		got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			info = *got
		}
	})
	return info
}
