package reach_test

import (
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/contract/diagnose"
)

func TestWhoMayDiagnose(t *testing.T) {
	api := httptest.NewTLSServer(http.NotFoundHandler())
	defer api.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	for _, row := range []struct {
		method     string
		role, most access.Role
		want       string
	}{
		{http.MethodPost, access.Operator, access.Admin, "the archive"},
		{http.MethodPost, access.Admin, access.Operator, "the archive"},
		{http.MethodPost, access.Viewer, access.Admin, "ann is a viewer"},
		{http.MethodPost, access.Admin, access.Viewer, "hub-reach is viewer"},
		{http.MethodPost, access.Admin, access.None, "hub-reach is off"},
		{http.MethodGet, access.Admin, access.Admin, "with POST"},
	} {
		site, err := reach.NewSite(reach.SiteConfig{
			Kube: &rest.Config{Host: api.URL, TLSClientConfig: rest.TLSClientConfig{CAData: ca}}, Most: row.most, Log: slog.New(slog.DiscardHandler),
			Diagnose: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "the archive") }),
		})
		if err != nil {
			t.Fatal(err)
		}
		request, answer := httptest.NewRequest(row.method, wire.PathReach+diagnose.HubPath, nil), httptest.NewRecorder()
		request.Header.Set(wire.HeaderReachUser, "ann")
		request.Header.Set(wire.HeaderReachRole, row.role.String())
		site.ServeHTTP(answer, request)
		if !strings.Contains(answer.Body.String(), row.want) {
			t.Errorf("%+v: %s", row, answer.Body)
		}
	}
}
