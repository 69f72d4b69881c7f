package backup_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestBudgetPacesBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1_000_000
		budget := &backup.Budget{BytesPerSecond: func() int64 { return 1000 }} // longer than the stall timeout
		hub := backup.HubClient{URL: "http://hub/", Transport: budget.Transport(transportFunc(func(r *http.Request) (*http.Response, error) {
			_, err := io.Copy(io.Discard, r.Body)
			return &http.Response{StatusCode: 200, ContentLength: size, Body: io.NopCloser(bytes.NewReader(make([]byte, size)))}, err
		}))}
		began := time.Now()
		err := hub.Put(t.Context(), "name", make([]byte, size))
		_, getErr := hub.Get(t.Context(), "name", size)
		if took := time.Since(began).Round(time.Second); errors.Join(err, getErr) != nil || took != 2000*time.Second {
			t.Errorf("took %s: %v, %v", took, err, getErr)
		}
	})
}

func TestAStalledTransferEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := &backup.Budget{BytesPerSecond: func() int64 { return 0 }}
		hub := backup.HubClient{URL: "http://hub/", Transport: budget.Transport(transportFunc(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}))}
		if err := hub.Put(t.Context(), "name", []byte{1}); err == nil || !strings.Contains(err.Error(), "no progress") {
			t.Error(err)
		}
	})
}

type failing struct {
	backup.Destination
	until time.Time
	err   error
}

func (f failing) Put(context.Context, string, []byte) error {
	if time.Now().Before(f.until) {
		return f.err
	}
	return nil
}

func TestRetrying(t *testing.T) {
	errCut := errors.New("the uplink is cut")
	for _, row := range []struct {
		name            string
		outage          time.Duration
		err             error
		patient, passes bool
		waits           bool
	}{
		{"a short outage", 5 * time.Minute, errCut, true, true, true},
		{"a long outage", time.Hour, errCut, true, false, true},
		{"a refusal", time.Minute, backup.Refused(errCut), true, false, false},
		{"a command", time.Minute, errCut, false, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, waited := t.Context(), false
			if row.patient {
				ctx = backup.WithPatience(ctx, backup.Patience{For: 10 * time.Minute, Waiting: func(err error) { waited = waited || err != nil }})
			}
			err := backup.Retrying{Destination: failing{until: time.Now().Add(row.outage), err: row.err}}.Put(ctx, "name", nil)
			if (err == nil) != row.passes || waited != row.waits {
				t.Errorf("%s: %v, waited: %v", row.name, err, waited)
			}
		})
	}
}
