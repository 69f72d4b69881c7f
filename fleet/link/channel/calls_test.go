package channel_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

const callsProtocol = "atoll.calls.1"

// withoutCalls makes a hub overlook the subprotocol, as the first release does.
func withoutCalls(cfg *channel.ListenerConfig) {
	authenticate := cfg.Authenticate
	cfg.Authenticate = func(r *http.Request, leaf *x509.Certificate, hello wire.Hello) (string, error) {
		r.Header.Del("Sec-WebSocket-Protocol")
		return authenticate(r, leaf, hello)
	}
}

func postReport(ctx context.Context, s *site, body string) (status int, reply string, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, channel.BaseURL+wire.PathReport, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	answer, err := s.http.Do(r)
	if err != nil {
		return 0, "", err
	}
	data, err := io.ReadAll(answer.Body)
	return answer.StatusCode, string(data), errors.Join(err, answer.Body.Close())
}

func TestSmallRequestsAreCallsIfTheHubKnowsThem(t *testing.T) {
	for name, c := range map[string]struct {
		hub  func(*channel.ListenerConfig)
		body string
		call bool
	}{
		"small":            {nil, `{"shop":"Köln"}`, true},
		"long":             {nil, strings.Repeat("x", 2000), false},
		"several lines":    {nil, "{\n}", false},
		"not text":         {nil, "\xff", false},
		"hub of a release": {withoutCalls, `{}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t, c.hub)
			var call atomic.Bool
			h.handle(func(w http.ResponseWriter, r *http.Request) {
				call.Store(r.RemoteAddr == "") // only the HTTP server sets it
				body, _ := io.ReadAll(r.Body)
				w.WriteHeader(http.StatusConflict)
				_, _ = w.Write(body)
			})
			s := h.site(t, "store-1", "n1", 1, nil)
			s.online(t)
			status, reply, err := postReport(t.Context(), s, c.body)
			if err != nil || status != http.StatusConflict || reply != c.body || call.Load() != c.call {
				t.Errorf("status %d, reply %q, call %v: %v", status, reply, call.Load(), err)
			}
			if err := h.Poke(t.Context(), "store-1", 7); err != nil || <-s.pokes != `{"generation":7}` {
				t.Errorf("poke: %v", err)
			}
		})
	}
}

func TestAPokeThatTheSiteDropsIsAnError(t *testing.T) {
	for _, hub := range []func(*channel.ListenerConfig){nil, withoutCalls} {
		h, mux := startHub(t, hub), http.NewServeMux()
		mux.HandleFunc("POST store-1"+wire.PathPoke, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		h.site(t, "store-1", "n1", 1, func(c *channel.ClientConfig) { c.Handler = mux })
		h.expect(t, "+store-1/n1")
		if err := h.Poke(t.Context(), "store-1", 1); err == nil {
			t.Error("the hub would not poke again")
		}
	}
}

func TestRepliesThatDoNotFitALine(t *testing.T) {
	h := startHub(t, nil)
	s := h.site(t, "store-1", "n1", 1, nil)
	s.online(t)
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		status  int
	}{
		"panic":    {func(http.ResponseWriter, *http.Request) { panic("broken") }, 500},
		"too long": {func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, wire.MaxHello+1)) }, 500},
		"not text": {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "\xff") }, 500},
		"indented": {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{\n}\n") }, 200},
	} {
		h.handle(c.handler)
		if status, reply, err := postReport(t.Context(), s, "{}"); err != nil || status != c.status || (status == 200 && reply != "{ }") {
			t.Errorf("%s: status %d, reply %q: %v", name, status, reply, err)
		}
	}
}

func TestALateReplyReachesNoOtherCall(t *testing.T) {
	h := startHub(t, nil)
	first, giveUp := context.WithCancel(t.Context())
	second, answered := make(chan struct{}), make(chan struct{})
	h.handle(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if string(body) == "first" {
			giveUp()
			<-second
			defer close(answered)
		} else {
			close(second)
			<-answered
		}
		_, _ = w.Write(body)
	})
	s := h.site(t, "store-1", "n1", 1, nil)
	s.online(t)
	if _, _, err := postReport(first, s, "first"); !errors.Is(err, context.Canceled) {
		t.Fatalf("the abandoned call: %v", err)
	}
	if _, reply, err := postReport(t.Context(), s, "second"); err != nil || reply != "second" {
		t.Errorf("got %q: %v", reply, err)
	}
}

// A hello that outlived its session would record the site as connected.
func TestCallsEndWithTheirSession(t *testing.T) {
	h := startHub(t, nil)
	s := h.site(t, "store-1", "n1", 1, nil)
	var cancelled atomic.Bool
	h.handle(func(_ http.ResponseWriter, r *http.Request) {
		s.Hangup()
		<-r.Context().Done()
		cancelled.Store(true)
	})
	s.online(t)
	if _, _, err := postReport(t.Context(), s, "{}"); !errors.Is(err, channel.ErrOffline) {
		t.Errorf("got %v", err)
	}
	eventually(t, "the handler is cancelled", cancelled.Load)
}

func TestBadCallsEndTheSession(t *testing.T) {
	for name, message := range map[string]string{
		"no line":    "1 /v1/hello {}",
		"no number":  "x /v1/hello {}\n",
		"bad status": "1 99 \n",
		"too long":   "1 /v1/report " + strings.Repeat("x", 20_000) + "\n",
		"too many":   strings.Repeat("1 /v1/report {}\n", 1000),
	} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t, nil)
			var served atomic.Int32
			h.handle(func(_ http.ResponseWriter, r *http.Request) {
				served.Add(1)
				<-r.Context().Done()
			})
			ws := h.rawSocket(t, "bad", callsProtocol)
			h.expect(t, "+bad/raw")
			_ = ws.Write(t.Context(), websocket.MessageText, []byte(message)) // the hub may hang up before its end
			for err := error(nil); err == nil; {
				_, _, err = ws.Read(t.Context())
			}
			h.expect(t, "-bad/raw")
			if served.Load() > 16 {
				t.Errorf("%d requests of one site at once", served.Load())
			}
		})
	}
}

func TestEveryCallOfABurstIsAnswered(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(http.ResponseWriter, *http.Request) {})
	ws := h.rawSocket(t, "store-1", callsProtocol)
	for round := range 20 {
		const burst = 8
		for i := range burst {
			call := fmt.Sprintf("%d /v1/report %s\n", i, strings.Repeat("x", round*i*7))
			if err := ws.Write(t.Context(), websocket.MessageText, []byte(call)); err != nil {
				t.Fatal(err)
			}
		}
		for range burst {
			if _, reply, err := ws.Read(t.Context()); err != nil || !strings.HasSuffix(string(reply), " 200 \n") {
				t.Fatalf("round %d: %q, %v", round, reply, err)
			}
		}
	}
}
