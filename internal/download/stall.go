package download

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// ErrStalled is wrapped by the errors of a transfer that Do has ended.
var ErrStalled = errors.New("the transfer has made no progress")

// Do sends a request with a client's Do or a transport's RoundTrip, and ends the transfer when neither body has moved
// for stallTimeout. A deadline for the whole transfer would never let a thin uplink finish.
func Do(send func(*http.Request) (*http.Response, error), r *http.Request, stallTimeout time.Duration) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("%w for %s", ErrStalled, stallTimeout)) })
	stop := func() { timer.Stop(); cancel(nil) }
	observe := func(n int, err error) error {
		if n > 0 {
			timer.Reset(stallTimeout)
		}
		if err != nil && errors.Is(context.Cause(ctx), ErrStalled) {
			return context.Cause(ctx)
		}
		return err
	}
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &watchedBody{r.Body, observe, func() {}}
	}
	response, err := send(r)
	if err != nil {
		stop()
		return nil, observe(0, err)
	}
	response.Body = &watchedBody{response.Body, observe, stop}
	return response, nil
}

type watchedBody struct {
	body    io.ReadCloser
	observe func(n int, err error) error
	closed  func()
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	return n, b.observe(n, err)
}

func (b *watchedBody) Close() error {
	defer b.closed()
	return b.body.Close()
}
