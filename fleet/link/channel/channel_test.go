package channel_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/proof"
)

func TestBothWays(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "hello "+r.Header.Get("Test-Site"))
	})
	s := h.site(t, "store-1", "n1", 1, nil)
	h.expect(t, "+store-1/n1")
	eventually(t, "the hub answers", func() bool {
		answer, err := s.http.Get(channel.BaseURL + wire.PathHello)
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		body, _ := io.ReadAll(answer.Body)
		return string(body) == "hello store-1"
	})
	if err := h.Poke(t.Context(), "store-1", 7); err != nil {
		t.Fatal(err)
	}
	if got := <-s.pokes; got != `{"generation":7}` {
		t.Errorf("the site heard %s", got)
	}
	if err := h.Poke(t.Context(), "store-2", 7); !errors.Is(err, channel.ErrOffline) {
		t.Errorf("a site that is not there: %v", err)
	}
	if st := s.Status(); !st.Online || st.In == 0 || st.Out == 0 {
		t.Errorf("status %+v", st)
	}
	if list := h.Sessions(); len(list) != 1 || list[0].Hello.Node != "n1" {
		t.Errorf("sessions %+v", list)
	}
	s.Hangup()
	h.expect(t, "-store-1/n1")
	h.expect(t, "+store-1/n1")
}

func TestNoForeigners(t *testing.T) {
	h := startHub(t, nil)
	other := newAuthority(t)
	for name, change := range map[string]func(*channel.ClientConfig){
		"certificate of another hub": func(c *channel.ClientConfig) {
			trust, err := proof.Trust(h.url, h.serving.pem())
			c.Identity = func() (channel.Identity, error) {
				return channel.Identity{Certificate: other.now(t, "store-1"), TLS: trust}, err
			}
		},
		"hub of another authority": func(c *channel.ClientConfig) {
			trust, err := proof.Trust(h.url, other.pem())
			c.Identity = func() (channel.Identity, error) {
				return channel.Identity{Certificate: h.ids.now(t, "store-1"), TLS: trust}, err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := h.site(t, "store-1", "n1", 1, change)
			eventually(t, "an error", func() bool { return s.Status().Error != "" })
			if s.Status().Online || h.Connected() != 0 {
				t.Error("connected")
			}
		})
	}
}

// balancer ends TLS and speaks to the hub on its own connection, as a load balancer does.
func balancer(t *testing.T, h *hub) string {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{h.serving.now(t, "balancer")}, MinVersion: tls.VersionTLS13})
	if err != nil {
		t.Fatal(err)
	}
	return "https://" + relay(t, l, func() (net.Conn, error) {
		return tls.Dial("tcp", strings.TrimPrefix(h.url, "https://"), &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // a test
	}, nil)
}

// relay copies between what comes to a listener and what dial returns, until the test ends.
func relay(t *testing.T, l net.Listener, dial func() (net.Conn, error), shape func(io.Reader) io.Reader) string {
	t.Helper()
	if shape == nil {
		shape = func(r io.Reader) io.Reader { return r }
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() { cancel(); l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer in.Close()
				out, err := dial()
				if err != nil {
					return
				}
				defer out.Close()
				defer context.AfterFunc(ctx, func() { in.Close(); out.Close() })()
				go func() { _, _ = io.Copy(out, in); out.Close() }()
				_, _ = io.Copy(in, shape(out))
			}()
		}
	}()
	return l.Addr().String()
}

func TestBehindABalancerThatEndsTLS(t *testing.T) {
	h := startHub(t, nil)
	address := balancer(t, h)
	h.site(t, "store-1", "n1", 1, func(c *channel.ClientConfig) { c.URL = address })
	h.expect(t, "+store-1/n1")

	thief := newAuthority(t)
	s := h.site(t, "store-1", "n2", 9, func(c *channel.ClientConfig) {
		c.URL = address
		trust, err := proof.Trust(address, h.serving.pem())
		c.Identity = func() (channel.Identity, error) {
			stolen := h.ids.now(t, "store-1") // the certificate is public, the key is not
			stolen.PrivateKey = thief.key
			return channel.Identity{Certificate: stolen, TLS: trust}, err
		}
	})
	eventually(t, "refused", func() bool { return strings.Contains(s.Status().Error, "signature") })
	if h.Connected() != 1 {
		t.Error("the owner of the certificate was put out")
	}
}

func TestThroughAProxyWithAPassword(t *testing.T) {
	h := startHub(t, nil)
	var tunnels atomic.Int32
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				r, err := http.ReadRequest(bufio.NewReader(conn))
				if err != nil || r.Method != http.MethodConnect {
					return
				}
				if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte("shop:s3cret")) {
					_, _ = io.WriteString(conn, "HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
					return
				}
				out, err := net.Dial("tcp", r.Host)
				if err != nil {
					return
				}
				defer out.Close()
				tunnels.Add(1)
				_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
				go func() { _, _ = io.Copy(out, conn); out.Close() }()
				_, _ = io.Copy(conn, out)
			}()
		}
	}()
	through := func(user *url.Userinfo) func(*channel.ClientConfig) {
		return func(c *channel.ClientConfig) {
			c.Proxy = http.ProxyURL(&url.URL{Scheme: "http", User: user, Host: l.Addr().String()})
		}
	}
	wrong := h.site(t, "store-2", "n1", 1, through(url.UserPassword("shop", "guess")))
	h.site(t, "store-1", "n1", 1, through(url.UserPassword("shop", "s3cret")))
	h.expect(t, "+store-1/n1")
	if tunnels.Load() != 1 {
		t.Errorf("%d tunnels", tunnels.Load())
	}
	eventually(t, "the error of the proxy is told", func() bool { return strings.Contains(wrong.Status().Error, "Proxy Authentication") })
}

func TestTwoSessionsOfOneSite(t *testing.T) {
	h := startHub(t, nil)
	old := h.site(t, "store-1", "n1", 5, nil)
	h.expect(t, "+store-1/n1")
	h.site(t, "store-1", "n2", 6, nil)
	h.expect(t, "-store-1/n1")
	h.expect(t, "+store-1/n2")
	eventually(t, "the older one is told", func() bool {
		st := old.Status()
		return !st.Online && strings.Contains(st.Error, "n2")
	})
	if !strings.Contains(old.Status().Error, channel.ErrSuperseded.Error()) {
		t.Errorf("the older one was told %q", old.Status().Error)
	}
	// It asks again, and is refused: nobody is put out by an older epoch.
	old.Retry()
	eventually(t, "refused", func() bool { return strings.Contains(old.Status().Error, "epoch 6") })
	if list := h.Sessions(); len(list) != 1 || list[0].Hello.Node != "n2" {
		t.Errorf("sessions %+v", list)
	}
}

func TestRevokedIsClosedAndTold(t *testing.T) {
	h := startHub(t, nil)
	s := h.site(t, "store-1", "n1", 5, nil)
	h.expect(t, "+store-1/n1")
	h.Listener.Close("store-1", "revoked by anna")
	h.expect(t, "-store-1/n1")
	eventually(t, "the site is told", func() bool { return strings.Contains(s.Status().Error, "revoked by anna") })
}

func TestDrainTellsEachWhenToComeBack(t *testing.T) {
	h := startHub(t, nil)
	var sites []*site
	for _, name := range []string{"a", "b", "c", "d"} {
		sites = append(sites, h.site(t, name, "n1", 1, nil))
		h.expect(t, "+"+name+"/n1")
	}
	const over = 15 * time.Minute // the most that a site accepts; after its retry it reports another error
	h.Drain(t.Context(), over)
	eventually(t, "all know", func() bool {
		for _, s := range sites {
			st := s.Status()
			if until := time.Until(st.NextTry); st.Online || !strings.Contains(st.Error, "restarts") || until < -time.Second || until > over+2*time.Second {
				return false
			}
		}
		return true
	})
}

func TestBusyHubNamesTheTime(t *testing.T) {
	h := startHub(t, func(c *channel.ListenerConfig) { c.PerSecond = 1 })
	h.site(t, "a", "n1", 1, nil)
	h.expect(t, "+a/n1")
	s := h.site(t, "b", "n1", 1, nil)
	eventually(t, "asked to wait", func() bool { return strings.Contains(s.Status().Error, "busy") })
	eventually(t, "let in", func() bool { return h.Online("b") }) // up to 10 s later
}

func FuzzUpgrade(f *testing.F) {
	l := channel.NewListener(channel.ListenerConfig{Log: quiet, PerSecond: 1 << 30,
		Handler: func(string, wire.Hello) http.Handler { return http.NotFoundHandler() }})
	f.Cleanup(l.Stop)
	f.Add("e30=", "e30=")
	f.Add("eyJlcG9jaCI6LTF9", "eyJjZXJ0aWZpY2F0ZSI6IkFBQUEifQ==")
	f.Fuzz(func(t *testing.T, hello, shown string) {
		r := httptest.NewRequest(http.MethodGet, wire.PathChannel, nil)
		r.Header.Set(wire.HeaderHello, hello)
		r.Header.Set(wire.HeaderProof, shown)
		w := httptest.NewRecorder()
		l.ServeHTTP(w, r)
		if w.Code < 400 {
			t.Fatalf("taken without a certificate: %d", w.Code)
		}
	})
}

func TestGateLetsInNoMoreThanItsPace(t *testing.T) { synctest.Test(t, gateKeepsItsPace) }

func gateKeepsItsPace(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := channel.Gate(inner, 20)
	for range 30 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	began := time.Now()
	for range 30 { // 20 at once, 10 at 20 a second
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
	if took := time.Since(began); took.Round(100*time.Millisecond) != 500*time.Millisecond {
		t.Errorf("30 connections took %s", took)
	}
	done := make(chan error, 1)
	go func() {
		for {
			if _, err := l.Accept(); err != nil {
				done <- err
				return
			}
		}
	}()
	l.Close()
	if err := <-done; !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
