package relay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/source/redact"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

const sendTimeout = 30 * time.Second

// Receiver is an endpoint of remote write or of OTLP.
type Receiver struct {
	signal, url, headersFile string
	headers                  atomic.Pointer[http.Header]
	transport                *http.Transport
}

// NewReceiver checks the flags --SIGNAL-url and --SIGNAL-headers-file. It returns nil if both are empty. Its errors quote
// neither the URL nor a header, which may be secret.
func NewReceiver(signal, address, headersFile string) (*Receiver, error) {
	if address == "" && headersFile == "" {
		return nil, nil
	}
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || len(u.Path) < 2 {
		return nil, remedy.Wrap(fmt.Errorf("--%s-url is not an HTTP URL with a path", signal),
			"write it like https://prometheus.example/api/v1/write for metrics, or https://collector.example/v1/logs for logs")
	}
	if u.User != nil {
		return nil, remedy.Wrap(fmt.Errorf("--%s-url holds credentials", signal), "put an Authorization header into --%s-headers-file", signal)
	}
	r := &Receiver{signal: signal, url: address, headersFile: headersFile, transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, MaxIdleConnsPerHost: atOnce, IdleConnTimeout: 50 * time.Second,
	}}
	return r, r.readHeaders()
}

func (r *Receiver) readHeaders() error {
	header := http.Header{}
	var data []byte
	if r.headersFile != "" {
		var err error
		if data, err = os.ReadFile(r.headersFile); err != nil {
			return fmt.Errorf("read --%s-headers-file: %w", r.signal, err)
		}
	}
	for i, line := range strings.Split(string(plaintext.Decode(data)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, _ := strings.Cut(line, ":")
		if value = strings.TrimSpace(value); value == "" || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return remedy.Wrap(fmt.Errorf("line %d of --%s-headers-file is not a header", i+1, r.signal),
				"write one header a line in UTF-8, like `Authorization: Bearer TOKEN`")
		}
		header.Set(name, value)
	}
	if r.headersFile != "" && len(header) == 0 {
		return remedy.Wrap(fmt.Errorf("--%s-headers-file holds no header", r.signal), "write one into it, or leave the flag out")
	}
	header.Set("User-Agent", cmp.Or(header.Get("User-Agent"), "atoll-hub"))
	r.headers.Store(&header)
	return nil
}

// payload is the body of a request to a receiver.
type payload struct {
	body   []byte
	header http.Header
	items  int
	otlp   bool
}

// send follows no redirect: a client would turn the POST into a GET, and a login page would pass for an acknowledgement.
func (r *Receiver) send(ctx context.Context, p payload) telemetry.Outcome {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, bytes.NewReader(p.body))
	var response *http.Response
	if err == nil {
		request.Header = r.headers.Load().Clone()
		maps.Copy(request.Header, p.header)
		response, err = r.transport.RoundTrip(request)
	}
	if err != nil {
		return telemetry.Outcome{
			Retry: true, Cause: wire.OneLine(fmt.Sprintf("the hub cannot reach the receiver of %s: %v", r.signal, err)),
			Remedy: "check the receiver and the hub's --" + r.signal + "-url",
		}
	}
	defer func() { _ = response.Body.Close() }()
	body, _ := io.ReadAll(io.LimitReader(response.Body, 16<<10)) // the status decides
	secrets := r.secrets()
	if code := response.StatusCode; code == http.StatusUnauthorized || code == http.StatusForbidden {
		_ = r.readHeaders() // the credentials may have been rotated; a bad file leaves the old ones
	}
	if response.StatusCode/100 != 2 { // the site shows the answer in its status; a success may be in protobuf
		body = []byte(redact.Text(string(body), secrets...))
	}
	return r.outcomeOf(response, body, p)
}

// secrets returns what may be a credential in the requests to the receiver.
func (r *Receiver) secrets() []string {
	secrets := redact.InURL(r.url)
	for name, values := range *r.headers.Load() {
		if name != "User-Agent" {
			secrets = append(secrets, redact.InHeader(values[0])...)
		}
	}
	return secrets
}

// outcomeOf drops a batch only for an answer that blames the data. A wrong URL or credential can be corrected.
func (r *Receiver) outcomeOf(response *http.Response, body []byte, p payload) telemetry.Outcome {
	code, said := response.StatusCode, strings.ToValidUTF8(string(body), "")
	answer := fmt.Sprintf("the receiver of %s answers %d %s", r.signal, code, http.StatusText(code))
	switch {
	case code/100 == 2 && strings.HasPrefix(response.Header.Get("Content-Type"), "text/html"):
		return telemetry.Outcome{Retry: true, Cause: answer + " with a web page", Remedy: "correct the hub's --" + r.signal + "-url"}
	case code/100 == 2:
		if rejected, message := partialSuccess(body); p.otlp && rejected > 0 {
			return refusal(int(min(rejected, int64(p.items))), errors.New("the receiver of logs says: "+strings.ToValidUTF8(message, "")))
		}
		return telemetry.Outcome{}
	case code == http.StatusBadRequest && strings.Contains(said, "HTTPS"): // Go's and nginx's answer to plain HTTP on a TLS port
		return telemetry.Outcome{Retry: true, Cause: answer, Remedy: "begin the hub's --" + r.signal + "-url with https"}
	// Prometheus 2.42 answers 500 to a sample that is older than its out-of-order window.
	case code == http.StatusBadRequest, code == http.StatusConflict, code == http.StatusRequestEntityTooLarge,
		code == http.StatusUnprocessableEntity, code == http.StatusInternalServerError && strings.Contains(said, "too old sample"):
		return refusal(p.items, remedy.Wrap(errors.New(answer+": "+said), "%s", remedyFor(said, p.otlp)))
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return telemetry.Outcome{Retry: true, Cause: answer, Remedy: "correct the credentials in the hub's --" + r.signal + "-headers-file"}
	case code == http.StatusNotFound && !p.otlp:
		return telemetry.Outcome{Retry: true, Cause: answer, Remedy: "check --metrics-url, and start Prometheus with --web.enable-remote-write-receiver"}
	}
	return telemetry.Outcome{Retry: true, Cause: answer, Remedy: "check the receiver and the hub's --" + r.signal + "-url"}
}

func remedyFor(said string, otlp bool) string {
	for _, late := range []string{"out of bounds", "out of order", "too old", "too far behind"} {
		if strings.Contains(said, late) && otlp {
			return "let the receiver accept lines that are as old as the longest outage of a site"
		} else if strings.Contains(said, late) {
			return "set storage.tsdb.out_of_order_time_window of Prometheus to more than the longest outage of a site, such as 7d"
		}
	}
	return ""
}

func refusal(items int, err error) telemetry.Outcome {
	return telemetry.Outcome{Refused: items, Cause: wire.OneLine(err.Error()), Remedy: cmp.Or(remedy.Of(err), "read the receiver's log")}
}
