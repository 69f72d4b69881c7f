package enrol

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
)

// Time returns the time of the hub. It works however wrong this machine's clock is, and sends no credentials.
func (c Client) Time(ctx context.Context) (time.Time, error) {
	trust, err := proof.TrustAtAnyTime(c.URL, c.roots()...)
	if err != nil {
		return time.Time{}, err
	}
	answer, _, err := c.callWith(ctx, trust, http.MethodGet, wire.PathTrust, nil)
	if err == nil && answer.Time.IsZero() {
		err = errors.New("the answer of the hub holds no time")
	}
	return answer.Time, err
}
