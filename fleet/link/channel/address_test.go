package channel_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

func TestTheAddressThatTheHubSees(t *testing.T) {
	for _, row := range []struct{ remote, forwarded, want string }{
		{"192.0.2.1:4000", "", "192.0.2.1"},
		{"[::ffff:192.0.2.1]:4000", "", "192.0.2.1"},
		{"[fe80::1%eth0]:4000", "", "fe80::1"},
		{"127.0.0.1:4000", "2001:db8::7, 10.0.0.1", "2001:db8::7"},
		{"127.0.0.1:4000", "198.51.100.9:51000", "198.51.100.9"},
		{"192.0.2.1:4000", "unknown", "192.0.2.1"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, wire.PathAddress, nil)
		r.RemoteAddr = row.remote
		r.Header.Set("X-Forwarded-For", row.forwarded)
		channel.ServeAddress(w, r)
		if got := w.Header().Get(wire.HeaderAddress); got != row.want {
			t.Errorf("%+v: %q", row, got)
		}
	}
}
