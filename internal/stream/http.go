package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"unicode"

	"github.com/coder/websocket"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	subprotocol  = "atoll.stream.1"
	maxTextRunes = 1000 // of a problem's detail and of its remedy; JSON may take six bytes for each
)

// RefusedError is an answer other than the upgrade to a stream. It has the fields of the hub's problem documents.
type RefusedError struct {
	Status int    `json:"status,omitempty"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

func (e *RefusedError) Error() string { return e.Detail }

func (e *RefusedError) err() error {
	if e.Remedy == "" {
		return e
	}
	return remedy.Wrap(e, "%s", e.Remedy)
}

func problemOf(status int, err error) *RefusedError {
	return &RefusedError{Status: status, Detail: printable(err.Error()), Remedy: printable(remedy.Of(err))}
}

func decodeProblem(data []byte, fallback string) *RefusedError {
	var p RefusedError
	if json.Unmarshal(data, &p) != nil || p.Detail == "" {
		return &RefusedError{Detail: fallback}
	}
	return &RefusedError{Detail: printable(p.Detail), Remedy: printable(p.Remedy)}
}

// printable makes a peer's text fit for a terminal and a log.
func printable(text string) string {
	n := 0
	return strings.Map(func(r rune) rune {
		if n++; n > maxTextRunes {
			return -1
		}
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

// Dial opens a stream. ctx bounds the handshake only. Errors: *RefusedError, and those of rt.
func Dial(ctx context.Context, rt http.RoundTripper, address string, header http.Header) (*Conn, error) {
	h := &handshake{rt: rt}
	ws, _, err := websocket.Dial(ctx, address, &websocket.DialOptions{ //nolint:bodyclose // the body is the connection
		HTTPClient: &http.Client{Transport: h}, HTTPHeader: header, Subprotocols: []string{subprotocol},
	})
	if h.err != nil {
		return nil, h.err
	}
	if err != nil {
		return nil, err
	}
	return newConn(ws), nil
}

// handshake keeps the cause of a failure, which the WebSocket library would shorten and bury.
type handshake struct {
	rt  http.RoundTripper
	err error
}

func (h *handshake) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := h.rt.RoundTrip(r)
	if err == nil && answer.StatusCode != http.StatusSwitchingProtocols {
		answer, err = nil, refusal(answer)
	}
	h.err = err
	return answer, err
}

func refusal(answer *http.Response) error {
	defer func() { _ = answer.Body.Close() }()
	data, _ := io.ReadAll(io.LimitReader(answer.Body, maxFrameBytes)) // the status is enough
	p := decodeProblem(data, fmt.Sprintf("%d %s", answer.StatusCode, http.StatusText(answer.StatusCode)))
	p.Status = answer.StatusCode
	return p.err()
}

// Accept answers a Dial, or writes an error response. The stream may outlive the handler.
func Accept(w http.ResponseWriter, r *http.Request) (*Conn, error) {
	get := *r
	get.Method = http.MethodGet // some ports between nodes take only POST
	ws, err := websocket.Accept(w, &get, &websocket.AcceptOptions{Subprotocols: []string{subprotocol}})
	if err != nil {
		return nil, err
	}
	if ws.Subprotocol() != subprotocol {
		_ = ws.CloseNow()
		return nil, errProtocol
	}
	return newConn(ws), nil
}

// Refuse answers a Dial with an error and its remedy.
func Refuse(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(problemOf(status, err)) // the caller has gone
}

// Relay passes a Dial on to address and returns when the stream has ended. Frames pass unchanged, so flow control and
// pings work between the two ends. After an error, which may be a *RefusedError, nothing has been written to w.
func Relay(w http.ResponseWriter, r *http.Request, rt http.RoundTripper, address string) error {
	to, err := url.Parse(address)
	if err != nil {
		return err
	}
	h := &handshake{rt: rt}
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL, p.Out.Host = to, "" },
		Transport: h, ErrorLog: log.New(io.Discard, "", 0),
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) {}, // h has those before the upgrade
	}
	proxy.ServeHTTP(w, r)
	return h.err
}

// StatusOf returns the status of a refusal, or fallback for any other error.
func StatusOf(err error, fallback int) int {
	if refused := new(RefusedError); errors.As(err, &refused) && refused.Status >= http.StatusBadRequest {
		return refused.Status
	}
	return fallback
}
