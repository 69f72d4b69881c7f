package archive

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/atollhq/atoll/internal/remedy"
)

// downloadLimit is a transport that fails a download which is too large. go-getter's own limit cuts the file short,
// and the user is then told that the checksum is wrong.
type downloadLimit struct {
	next     http.RoundTripper // http.DefaultTransport when nil
	maxBytes int64
	exceeded bool
}

// RoundTrip implements http.RoundTripper.
func (l *downloadLimit) RoundTrip(r *http.Request) (*http.Response, error) {
	next := l.next
	if next == nil {
		next = http.DefaultTransport
	}
	response, err := next.RoundTrip(r)
	if err == nil {
		response.Body = limitedBody{http.MaxBytesReader(nil, response.Body, l.maxBytes), l}
	}
	return response, err
}

func (l *downloadLimit) err() error {
	return remedy.Wrap(fmt.Errorf("the archive has more than %d bytes", l.maxBytes),
		"make the archive smaller, or raise spec.maxBytes if a Source names it")
}

// limitedBody records an excess, because go-getter does not preserve the types of errors.
type limitedBody struct {
	io.ReadCloser
	limit *downloadLimit
}

func (b limitedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		b.limit.exceeded = true
	}
	return n, err
}
