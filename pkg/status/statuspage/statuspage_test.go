package statuspage_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/status"
	sp "github.com/atollhq/atoll/pkg/status/statuspage"
)

func shop() sp.Facts {
	return sp.Facts{
		Site: "store-1", Node: "n1", Listed: true,
		Machines: []sp.Machine{{Name: "n1", Health: &sp.Health{Healthy: true}}, {Name: "n2", Health: &sp.Health{Healthy: true}}},
		Trade:    status.Trade{State: status.CanTrade},
	}
}

func TestDecide(t *testing.T) {
	second := func(m sp.Machine) func(*sp.Facts) { return func(f *sp.Facts) { m.Name = "n2"; f.Machines[1] = m } }
	verdict := func(state status.TradeState, cause status.TradeCause) func(*sp.Facts) {
		return func(f *sp.Facts) {
			f.Trade = status.Trade{State: state, Reasons: []status.TradeReason{{Cause: cause, Text: "an error text", Names: []string{"sale"}}}}
		}
	}
	for _, row := range []struct {
		name           string
		change         func(*sp.Facts)
		trade, replace string
	}{
		{"all is well", func(*sp.Facts) {}, "Yes", "No"},
		{"cannot trade", verdict(status.CannotTrade, status.CheckFailed), "No", "No"},
		{"at risk", verdict(status.AtRisk, status.BackupFailing), "Yes, but at risk", "No"},
		{"no apps", verdict(status.TradeUnknown, status.NoApps), "Cannot tell", "No"},
		{"no API", func(f *sp.Facts) { f.Listed, f.Trade = false, status.Trade{State: status.TradeUnknown} }, "Cannot tell", "Cannot tell"},
		{"removed servers", func(f *sp.Facts) { f.Lacking = 2 }, "Yes", "Yes: 2 machines are missing"},
		{"rebooting", second(sp.Machine{Reach: sp.Silent, NotReadyFor: time.Minute}), "Yes", "Check n2"},
		{"dead", second(sp.Machine{Reach: sp.Silent, NotReadyFor: time.Hour}), "Yes", "Yes: n2"},
		{"stopped", second(sp.Machine{Reach: sp.Refused, Ready: true}), "Yes", "Check n2"},
		{"disk failed", second(sp.Machine{Health: &sp.Health{Healthy: true, DiskFailed: true}}), "Yes", "Yes: n2"},
		{"disk full", second(sp.Machine{Health: &sp.Health{DiskFull: true}}), "Yes", "Check n2"},
		{"says nothing", second(sp.Machine{Reach: sp.Answers, Ready: true}), "Yes", "Cannot tell"},
	} {
		f := shop()
		row.change(&f)
		if v := sp.Decide(f); v.Trade.Text != row.trade || v.Replace.Text != row.replace || strings.Contains(v.Trade.More, "error text") {
			t.Errorf("%s: trade %q, replace %q", row.name, v.Trade.Text, v.Replace.Text)
		}
	}
}

func TestGather(t *testing.T) {
	f := sp.Gather(t.Context(), sp.Source{
		Node: "n1",
		API: func(context.Context, string, string) ([]byte, error) {
			return []byte(`{"items":[{"metadata":{"name":"n1"}},{"metadata":{"name":"n2"}}]}`), nil
		},
		Health: func(_ context.Context, node string) (sp.Health, error) {
			if node == "n2" {
				return sp.Health{}, errors.New("no route to host")
			}
			return sp.Health{Healthy: true}, nil
		},
		Probe: func(context.Context, *corev1.Node) sp.Reach { return sp.Silent },
	})
	if m := f.Machines; !f.Listed || len(m) != 2 || !m[0].Health.Healthy || m[1].Health != nil || m[1].Reach != sp.Silent {
		t.Errorf("got %+v", f)
	}
}

func TestServe(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var gathered atomic.Int32
	done := make(chan error)
	go func() {
		done <- sp.Serve(ctx, l, netip.Prefix{}, func(context.Context) sp.Facts {
			gathered.Add(1)
			f := shop()
			f.Machines[0].Location = "<script>"
			return f
		})
	}()
	get := func(path string) string {
		response, err := http.Get("http://" + l.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}
	if got := get("/api"); !strings.Contains(got, "HTTPS server") || gathered.Load() != 0 {
		t.Errorf("another path: %s", got)
	}
	for range 20 {
		if got := get("/"); !strings.Contains(got, "&lt;script&gt;") || strings.Contains(got, "<script>") {
			t.Fatal(got)
		}
	}
	if gathered.Load() > 2 {
		t.Errorf("20 requests gathered the facts %d times", gathered.Load())
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestLocal(t *testing.T) {
	lan := netip.MustParsePrefix("198.51.100.0/24")
	for client, want := range map[string]bool{"192.168.7.1": true, "198.51.100.9": true, "203.0.113.9": false} {
		if sp.Local(netip.MustParseAddr(client), lan) != want {
			t.Errorf("%s: want %v", client, want)
		}
	}
}

// The page cannot import the dashboard's style sheet, so this keeps the copy of its colours from drifting.
func TestColoursAreTheDashboards(t *testing.T) {
	dashboard, err := os.ReadFile("../../../fleet/hub/dashboard/assets/base.css")
	if err != nil {
		t.Fatal(err)
	}
	page, err := sp.Render(sp.Decide(shop()))
	colours := regexp.MustCompile(`--[\w-]+: #\w+;`).FindAllString(string(page), -1)
	if err != nil || len(colours) == 0 {
		t.Fatal("no colours: ", err)
	}
	for _, colour := range colours {
		if !strings.Contains(string(dashboard), colour) {
			t.Errorf("the dashboard has no %s", colour)
		}
	}
}
