package hub_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/sim"
)

func TestARegionGetsReleasesAndShowsItsSites(t *testing.T) {
	c := fleetClone(t, "regions")
	var added regionapi.Changed
	admin(t, http.MethodPost, regionapi.Path, regionapi.NewRegion{Name: "east"}, &added)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- sim.RunRegion(ctx, sim.RegionConfig{Parent: shared.url, Token: added.Token, Sites: 2, PerSync: 2, Log: slog.New(slog.DiscardHandler)})
	}()
	defer func() {
		cancel()
		<-done
		admin(t, http.MethodDelete, regionapi.Path+"/east", nil, nil)
		if _, err := shared.hub.Sites().Get(t.Context(), "east-00000"); err == nil {
			t.Error("a removed region's site is still listed")
		}
	}()
	eventually(t, "the region's sites", func() string {
		if _, body := call(t, shared.http, "", http.MethodGet, regionapi.Path, nil); !strings.Contains(body, `"sites":2`) {
			return body
		}
		return ""
	})

	c.commit("for the regions", map[string]string{"regional/app.yaml": "{}\n", "regional/config.yaml": waveConfig("regional")})
	release := c.release()
	if waves := awaitRollout(t, release, api.RolloutDone).Status.Waves; waves[len(waves)-1].Name != "region east" || waves[len(waves)-1].Healthy != 2 {
		t.Errorf("the waves: %+v", waves)
	}
	eventually(t, "the site's row", func() string {
		if site, _ := shared.hub.Sites().Remembered("east-00001"); site.Status.Current != release || site.Labels[regionapi.Label] != "east" {
			return fmt.Sprintf("%+v", site)
		}
		return ""
	})
	for _, request := range []string{"POST /v1/sites/east-00000/revoke", "DELETE /apis/inventory.atoll.dev/v1alpha1/sites/east-00000"} {
		method, path, _ := strings.Cut(request, " ")
		if status, body := call(t, shared.http, "", method, path, nil); status < 400 || !strings.Contains(body, "belongs to region east") {
			t.Errorf("%s: %d %s", request, status, body)
		}
	}
	if status, body := call(t, shared.http, "", http.MethodGet, "/v1/sites/east-00000/move", nil); status != http.StatusOK || strings.Contains(body, `"site":`) {
		t.Errorf("a move would not look for the site in the regions: %d %s", status, body)
	}
	if status, _ := call(t, shared.nobody, "", http.MethodGet, regionapi.Path+"/east/v1/status", nil); status != http.StatusUnauthorized {
		t.Errorf("an anonymous request to the region: %d", status)
	}
}
