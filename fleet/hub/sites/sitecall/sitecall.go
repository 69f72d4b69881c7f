// Package sitecall lets the hub read a site's Kubernetes API for a user. The request passes through the handler that
// serves kubectl, so the same grants, the same limit of the site and the same audit log apply.
package sitecall

import (
	"bytes"
	"errors"
	"net/http"
)

// response is an http.ResponseWriter that keeps a body of limited size.
type response struct {
	header   http.Header
	status   int
	body     bytes.Buffer
	maxBytes int
}

func (r *response) Header() http.Header    { return r.header }
func (r *response) WriteHeader(status int) { r.status = status }

func (r *response) Write(p []byte) (int, error) {
	if r.body.Len()+len(p) > r.maxBytes {
		r.status = 0
		return 0, errors.New("the answer is too long")
	}
	return r.body.Write(p)
}

// Do serves a request that has the user's credentials. The status is 0 if the answer is late, cut off or too long.
func Do(sites http.Handler, r *http.Request, maxBytes int) (status int, header http.Header, body []byte) {
	defer func() {
		p := recover() // a reverse proxy aborts its handler if a body breaks off
		if err, _ := p.(error); p != nil && !errors.Is(err, http.ErrAbortHandler) {
			panic(p)
		}
	}()
	answer := &response{header: http.Header{}, maxBytes: maxBytes}
	sites.ServeHTTP(answer, r)
	return answer.status, answer.header, answer.body.Bytes()
}
