package imagefetch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	stallTimeout = 2 * time.Minute
	// patience is how long a request is repeated while the hub is busy, fetches from upstream or makes a delta.
	patience = 30 * time.Minute
	maxPause = time.Minute
)

// hubError is an answer other than a success.
type hubError struct {
	status     int
	detail     string
	retryAfter time.Duration
}

func (e *hubError) Error() string { return "the hub answers: " + e.detail }

func (e *hubError) Is(target error) bool {
	return (target == imagesource.ErrRefused && e.status == http.StatusForbidden) ||
		(target == imagesource.ErrNotFound && e.status == http.StatusNotFound)
}

// statusOf returns the status of the hub's answer, or 0 if err is of another kind.
func statusOf(err error) int {
	if e, ok := errors.AsType[*hubError](err); ok {
		return e.status
	}
	return 0
}

// get passes a successful answer to read. It repeats the request while the hub asks for that.
func (c *Client) get(ctx context.Context, path, byteRange string, read func(*http.Response) error) error {
	for began := time.Now(); ; {
		err := c.getOnce(ctx, path, byteRange, read)
		busy, ok := errors.AsType[*hubError](err)
		if !ok || busy.status != http.StatusServiceUnavailable || time.Since(began) > patience {
			return err
		}
		// The pause grows with the wait, so that thousands of waiting sites do not keep the hub busy.
		pause := retry.Delay(max(time.Second, time.Since(began)/4), maxPause, 0)
		if !retry.Sleep(ctx, max(pause, min(busy.retryAfter, maxPause))) {
			return ctx.Err()
		}
	}
}

func (c *Client) getOnce(ctx context.Context, path, byteRange string, read func(*http.Response) error) error {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.cfg.Base+path, nil)
	if err != nil {
		return err
	}
	if byteRange != "" {
		r.Header.Set("Range", byteRange)
	}
	answer, err := download.Do(c.cfg.HTTP.Do, r, stallTimeout)
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // the digests in the URL would fill the line that a status shows
	}
	if err != nil {
		return fmt.Errorf("ask the hub: %w", err)
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode/100 != 2 {
		return readProblem(answer)
	}
	return read(answer)
}

func readProblem(answer *http.Response) error {
	var p wire.Problem
	if wire.Decode(answer.Body, wire.MaxHello, &p) != nil || p.Detail == "" {
		p.Detail = answer.Status
	}
	seconds, _ := strconv.ParseUint(answer.Header.Get("Retry-After"), 10, 16)
	err := &hubError{status: answer.StatusCode, detail: wire.OneLine(p.Detail), retryAfter: time.Duration(seconds) * time.Second}
	if p.Remedy != "" {
		return remedy.Wrap(err, "%s", wire.OneLine(p.Remedy))
	}
	return err
}
