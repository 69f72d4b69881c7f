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
			before = retransmissions(conn)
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
	return Answer{Report: report, Retransmitted: retransmissions(conn) > before}, err
}

// retransmissions counts the segments that this end has sent again. A lost answer counts too, because it carries the
// acknowledgement of the question.
func retransmissions(conn net.Conn) (count uint32) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // a closed connection has no count
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			count = info.Total_retrans
		}
	})
	return count
}
