package session_test

import (
	"bytes"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
)

func TestAllowList(t *testing.T) {
	list, err := session.ParseAllowList([]string{
		" Reboot ", "192.168.1.0/24:80", "192.168.1.50:9100-9102", "[fd00::/8]:*", "*.shop.svc:5432", "Printer.LAN.:631", "localhost:22",
	})
	if err != nil || !list.Allows(session.Reboot) || list.Allows(session.Shell) || !list.Allows(session.Tunnel) {
		t.Fatalf("%+v, %v", list, err)
	}
	for _, row := range []struct {
		host, addr string
		port       uint16
		want       bool
	}{
		{"192.168.1.7", "192.168.1.7", 80, true},
		{"any.name", "::ffff:192.168.1.7", 80, true},
		{"192.168.1.7", "192.168.1.7", 81, false},
		{"192.168.2.7", "192.168.2.7", 80, false},
		{"192.168.1.50", "192.168.1.50", 9102, true},
		{"192.168.1.50", "192.168.1.50", 9103, false},
		{"fd00::1", "fd00::1", 1, true},
		{"db.shop.svc", "10.43.0.9", 5432, true},
		{"db.workshop.svc", "10.43.0.9", 5432, false},
		{"10.43.0.9", "10.43.0.9", 5432, false},
		{"printer.lan", "10.0.0.9", 631, true},
		{"db.shop.svc", "127.0.0.1", 5432, false},
		{"db.shop.svc", "0.0.0.0", 5432, false},
		{"printer.lan", "169.254.0.9", 631, false},
		{"localhost", "127.0.0.1", 22, true},
	} {
		if got := list.AllowsTarget(row.host, netip.MustParseAddr(row.addr), row.port); got != row.want {
			t.Errorf("%+v: got %t", row, got)
		}
	}
	for _, entry := range []string{"", "shells", "tunnel", "*", "*:22", "n1", "n1:0", "n1:70000", "n1:9-8", "192.168.1.7/24:80", "192.168.1.*:80", "192.168.1.300:80", "10.0.0.1-9:80", "a b:1"} {
		if _, err := session.ParseAllowList([]string{entry}); err == nil {
			t.Errorf("%q is accepted", entry)
		}
	}
}

func TestRequests(t *testing.T) {
	for want, change := range map[string]func(*session.Request){
		"":                func(r *session.Request) { r.Command = strings.Repeat("<", session.MaxCommandBytes) },
		"needs a reason":  func(r *session.Request) { r.Reason = " " },
		"one line":        func(r *session.Request) { r.Reason = "a\nb" },
		"cannot last":     func(r *session.Request) { r.For = 13 * time.Hour },
		"needs a node":    func(r *session.Request) { r.Node = "" },
		"name of a node":  func(r *session.Request) { r.Node = "n1/../x" },
		"must be text":    func(r *session.Request) { r.Command = "\x00" },
		"terminal type":   func(r *session.Request) { r.Terminal = &session.Terminal{Type: "../x"} },
		"is not a target": func(r *session.Request) { r.Kind, r.Target = session.Tunnel, "printer" },
		"a recover needs": func(r *session.Request) { r.Kind, r.Node, r.Recovery.Begin = session.Recover, "", true },
		"neither begins":  func(r *session.Request) { r.Kind, r.DryRun, r.Recovery.Begin = session.Recover, true, true },
		"no choice":       func(r *session.Request) { r.Kind, r.Recovery.Use = session.Recover, "both" },
		"unknown kind":    func(r *session.Request) { r.Kind = "replay" },
	} {
		r := session.Request{Kind: session.Shell, Node: "n1", Reason: "café", For: time.Hour}
		change(&r)
		got, err := session.ParseRequest(r.Header())
		if (want == "" && (err != nil || !reflect.DeepEqual(got, r))) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func FuzzInput(f *testing.F) {
	f.Add("10.0.0.0/8:1-2")
	f.Add("x\x00\x01\x07")
	f.Add(session.Request{Kind: session.Tunnel, Target: "[::1]:22", Reason: "r", For: 1}.Header().Get("Atoll-Session"))
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = session.ParseAllowList([]string{text})
		if r, err := session.ParseRequest(http.Header{"Atoll-Session": {text}}); err == nil {
			if _, err := session.ParseRequest(r.Header()); err != nil {
				t.Errorf("%+v does not survive a relay: %v", r, err)
			}
		}
		if m, err := session.ReadMessage(strings.NewReader(text)); err == nil {
			var again bytes.Buffer
			if _ = m.Size(); session.NewSender(&again).Send(m) != nil || !strings.HasPrefix(text, again.String()) {
				t.Errorf("%q becomes %q", text, again.String())
			}
		}
	})
}
