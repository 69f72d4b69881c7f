package fleet_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/tests/lab"
)

// proxyIn runs an HTTP proxy in another network, for those who have its password, and counts what it lets through.
func proxyIn(t *testing.T, netns, address, user, password string) *atomic.Int64 {
	t.Helper()
	type result struct {
		l   net.Listener
		err error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // the thread that has gone there does not come back
		f, err := os.Open(netns)
		if err == nil {
			defer f.Close()
			err = unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
		}
		if err != nil {
			done <- result{nil, err}
			return
		}
		l, err := net.Listen("tcp", address)
		done <- result{l, err}
	}()
	r := <-done
	if r.err != nil {
		t.Fatal(r.err)
	}
	var tunnels atomic.Int64
	want := "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != want {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		far, err := dialIn(netns, r.Host)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer far.Close()
		near, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer near.Close()
		tunnels.Add(1)
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(far, near); _ = far.Close() }()
		_, _ = io.Copy(near, far)
	})}
	go func() { _ = server.Serve(r.l) }()
	t.Cleanup(func() { _ = server.Close() })
	return &tunnels
}

// enrolBehindAProxy starts a node without a token, on a LAN that lets nothing out but through a proxy with a password.
// The node waits at the hub until an operator approves it as the named site.
func enrolBehindAProxy(t *testing.T, l *lab.Lab, h *hubProcess, name string) {
	site := l.Site(1)
	n := site.Node(1)
	host, _, err := net.SplitHostPort(h.address)
	if err != nil {
		t.Fatal(err)
	}
	proxy := net.JoinHostPort(host, "3128")
	tunnels := proxyIn(t, strings.TrimPrefix(h.in[1], "--net="), proxy, "shop", "pass word")
	router, err := site.RouterPID()
	if err != nil {
		t.Fatal(err)
	}
	fromOutside{t, router}.nft("-f", write(t, "table ip firewall { chain out { type filter hook forward priority 0; policy accept; tcp dport 443 drop; }; }\n"))
	authority, err := os.ReadFile(h.caFile())
	if err == nil {
		err = n.WriteFile("/etc/ssl/certs/ca-certificates.crt", authority, 0o644)
	}
	if err == nil {
		err = n.Configure(func(c *lab.Config) {
			c.Args = []string{"--hub", h.url(), "--hub-proxy", "http://shop:pass%20word@" + proxy}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	powerOn(ctx, t, n)
	dial, stop := context.WithTimeout(ctx, 2*time.Second) // the firewall drops packets, so no refusal ever comes
	defer stop()
	if conn, err := n.Dial(dial, "tcp", h.address); err == nil {
		conn.Close()
		t.Fatal("the box reaches the hub without the proxy")
	}

	var code string
	eventually(t, 2*time.Minute, "a box in the waiting room", func() error {
		out, err := h.ask("fleet", "site", "waiting", "-o", "json")
		var waiting []enrol.Waiting
		if err == nil {
			err = json.Unmarshal([]byte(out), &waiting)
		}
		if err == nil && len(waiting) != 1 {
			err = errors.New(out)
		}
		if err == nil {
			code = waiting[0].ID
		}
		return err
	})
	eventually(t, time.Minute, "the code on the box", func() error {
		if out, _ := onNode(t, n, "atoll", "status"); !strings.Contains(out, code) { // which ends with 3 when it knows of a problem
			return errors.New(out)
		}
		return nil
	})
	h.atoll("fleet", "site", "approve", "--site", name, code)
	if tunnels.Load() == 0 {
		t.Error("nothing went through the proxy")
	}
}
