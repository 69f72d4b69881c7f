package backup

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/internal/pace"
	"github.com/atollhq/atoll/internal/retry"
)

// stallTimeout is long, because the kernel may hold a whole pack that is still on its way over a thin uplink.
const stallTimeout = 5 * time.Minute

// Budget limits the rate of request and response bodies, over all transports that it wraps.
type Budget struct {
	// BytesPerSecond is asked as data moves, so a change applies to a transfer in progress. 0 is no limit.
	BytesPerSecond func() int64

	limiter pace.Limiter
}

// Transport returns base within the budget. It also ends a transfer that stalls.
func (b *Budget) Transport(base http.RoundTripper) http.RoundTripper { return budgetTransport{b, base} }

type budgetTransport struct {
	budget *Budget
	base   http.RoundTripper
}

func (t budgetTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return download.Do(t.paced, r, stallTimeout)
}

func (t budgetTransport) paced(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Body != nil && r.Body != http.NoBody {
		r.Body, r.GetBody = t.budget.limiter.Reader(r.Context(), r.Body, t.budget.BytesPerSecond), nil
	}
	response, err := t.base.RoundTrip(r)
	if err == nil {
		response.Body = t.budget.limiter.Reader(r.Context(), response.Body, t.budget.BytesPerSecond)
	}
	return response, err
}

// Patience makes the operations under a context survive an outage of the uplink.
type Patience struct {
	For time.Duration // how long one operation is repeated
	// Waiting gets each failure that will be retried, and nil when the operation has ended.
	Waiting func(error)
}

type patienceKey struct{}

// WithPatience returns a context under which a Retrying destination repeats failed operations. It travels in the
// context because one repository serves both scheduled work, which should wait, and commands, which should not.
func WithPatience(ctx context.Context, p Patience) context.Context {
	return context.WithValue(ctx, patienceKey{}, p)
}

// Retrying is a Destination that honours WithPatience.
type Retrying struct{ Destination Destination }

func repeat(ctx context.Context, operation func() error) error {
	p, ok := ctx.Value(patienceKey{}).(Patience)
	if !ok {
		return operation()
	}
	defer p.Waiting(nil)
	for began := time.Now(); ; {
		err := operation()
		if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrRefused) || ctx.Err() != nil || time.Since(began) > p.For {
			return err
		}
		p.Waiting(err)
		if !retry.Sleep(ctx, retry.Delay(time.Second+time.Since(began)/4, time.Minute, 0)) {
			return err
		}
	}
}

// Put implements Destination.
func (d Retrying) Put(ctx context.Context, name string, data []byte) error {
	return repeat(ctx, func() error { return d.Destination.Put(ctx, name, data) })
}

// Get implements Destination.
func (d Retrying) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	err = repeat(ctx, func() (err error) { data, err = d.Destination.Get(ctx, name, limit); return err })
	return data, err
}

// List implements Destination.
func (d Retrying) List(ctx context.Context, prefix string) (objects []Object, err error) {
	err = repeat(ctx, func() (err error) { objects, err = d.Destination.List(ctx, prefix); return err })
	return objects, err
}

// Delete implements Destination.
func (d Retrying) Delete(ctx context.Context, name string) error {
	return repeat(ctx, func() error { return d.Destination.Delete(ctx, name) })
}

// Refused marks an error with ErrRefused and leaves its text as it is.
func Refused(err error) error { return refusal{err} }

type refusal struct{ error }

func (r refusal) Unwrap() error      { return r.error }
func (refusal) Is(target error) bool { return target == ErrRefused }
