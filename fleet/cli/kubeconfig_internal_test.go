//go:build linux

package cli

import (
	"testing"

	"github.com/atollhq/atoll/fleet/link/reach"
)

func TestSiteURLIsTheHubsRoute(t *testing.T) {
	for _, hub := range []string{"https://hub.example", "https://hub.example:8443/"} {
		if got, want := siteURL(hub, "store-0421"), reach.URL(hub, "store-0421"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
