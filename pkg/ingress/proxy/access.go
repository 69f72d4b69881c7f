package proxy

import (
	"bufio"
	"net"
	"net/http"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/accesslog"
)

// recorder notes what the access log says of a response.
type recorder struct {
	http.ResponseWriter
	status    int
	sizeBytes int64
}

func (r *recorder) WriteHeader(status int) {
	r.status = status
	r.ResponseWriter.WriteHeader(status)
}

func (r *recorder) Write(p []byte) (int, error) {
	n, err := r.ResponseWriter.Write(p)
	r.sizeBytes += int64(n)
	return n, err
}

// Hijack is how ReverseProxy answers an upgrade.
func (r *recorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	r.status = http.StatusSwitchingProtocols
	return http.NewResponseController(r.ResponseWriter).Hijack()
}

// Unwrap lets an http.ResponseController flush and set deadlines.
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// record returns a function that logs the exchange when it has ended.
func (x *exchange) record() (finish func()) {
	began, r := time.Now(), &recorder{ResponseWriter: x.w}
	x.w = r
	return func() {
		e := accesslog.Entry{
			Time: began.UTC().Truncate(time.Millisecond), Seconds: float64(time.Since(began).Milliseconds()) / 1000,
			Client: x.origin.clientText, User: x.user, Method: x.request.Method, Host: x.host, Path: x.path.escaped,
			Status: r.status, Bytes: r.sizeBytes, Rule: x.rule.Name,
		}
		if x.endpoint != nil {
			e.Endpoint = x.endpoint.address
		}
		x.proxy.AccessLog(e)
	}
}
