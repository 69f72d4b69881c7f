package proxy

import (
	"net/http"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/accesslog"
)

// recorder measures a response for the access log.
type recorder struct {
	http.ResponseWriter
	sizeBytes int64
}

func (r *recorder) Write(p []byte) (int, error) {
	n, err := r.ResponseWriter.Write(p)
	r.sizeBytes += int64(n)
	return n, err
}

// Unwrap lets an http.ResponseController flush, hijack and set deadlines.
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// record returns a function that logs the exchange when it has ended.
func (x *exchange) record() (finish func()) {
	r := &recorder{ResponseWriter: x.w}
	x.w = r
	return func() {
		e := x.entry()
		e.User, e.Bytes = x.user, r.sizeBytes
		x.proxy.AccessLog(e)
	}
}

// entry describes the exchange up to now. Only requests that have a rule are logged.
func (x *exchange) entry() accesslog.Entry {
	took := time.Since(x.proxy.started) - x.began
	e := accesslog.Entry{
		Time: time.Now().Add(-took).UTC().Truncate(time.Millisecond), Seconds: float64(took.Milliseconds()) / 1000,
		Client: x.origin.clientText, Method: x.request.Method, Host: x.host, Path: x.path.escaped, Status: int(x.code), Rule: x.rule.Name,
	}
	if x.endpoint != nil {
		e.Endpoint = x.endpoint.address
	}
	return e
}
