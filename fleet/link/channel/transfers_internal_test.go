package channel

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

type acceptAll struct{}

func (acceptAll) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{Body: http.NoBody}, nil
}

func TestHowLongTelemetryWaits(t *testing.T) {
	for name, row := range map[string]struct {
		size                     int
		transfer, deadline, want time.Duration
	}{
		"an idle uplink":        {1 << 20, 0, time.Hour, 0},
		"the default set":       {700, time.Hour, time.Hour, 0},
		"a round of logs":       {20 << 10, time.Hour, time.Hour, 10 * time.Second},
		"a backlog":             {1 << 20, time.Hour, time.Hour, time.Minute},
		"a transfer that ends":  {1 << 20, 5 * time.Second, time.Hour, 14 * time.Second},
		"a sender that gave up": {1 << 20, time.Hour, 1500 * time.Millisecond, 1500 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			var all transfers
			ctx, cancel := context.WithTimeout(t.Context(), row.deadline)
			began, done := time.Now(), make(chan struct{})
			go func() {
				defer close(done)
				for now := time.Now(); now.Sub(began) < row.transfer && ctx.Err() == nil; now = time.Now() {
					moved := now
					all.moved.Store(&moved)
					time.Sleep(time.Second)
				}
			}()
			synctest.Wait()
			_, err := all.runBehind(acceptAll{}, httptest.NewRequestWithContext(ctx, http.MethodPost, "/", bytes.NewReader(make([]byte, row.size))))
			if waited := time.Since(began); waited != row.want || !errors.Is(err, ctx.Err()) {
				t.Errorf("%s: waited %s, want %s: %v", name, waited, row.want, err)
			}
			cancel()
			<-done
		})
	}
}
