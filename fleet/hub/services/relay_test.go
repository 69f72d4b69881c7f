package services_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/services"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/internal/mcs/hubside"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/stream"
)

// hub is a relay before sites that are named after what they do. Site "shop" sends an HTTP response that names the caller.
type hub struct {
	url   string
	rules *access.Rules

	mu    sync.Mutex
	audit bytes.Buffer
}

func grant(name, role string) api.Grant {
	return api.Grant{Spec: api.GrantSpec{Role: role, Subjects: []api.Subject{{Kind: "User", Name: name}}}}
}

func newHub(t *testing.T) *hub {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := stream.Accept(w, r); err == nil {
			defer func() { _ = conn.Close() }()
			_, _ = conn.Read(make([]byte, 1))
			caller := r.Header.Get(flow.HeaderCaller)
			_, _ = fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(caller), caller)
			_, _ = io.Copy(io.Discard, conn)
		}
	}))
	t.Cleanup(site.Close)
	h := &hub{rules: access.NewRules(nil)}
	h.rules.Set([]api.Grant{grant("olga", "operator"), grant("vic", "viewer")})
	relay := services.New(services.Config{
		Dial: func(ctx context.Context, name, path string, header http.Header) (*stream.Conn, error) {
			switch name {
			case "offline":
				return nil, channel.ErrOffline
			case "silent":
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return stream.Dial(ctx, http.DefaultTransport, site.URL+path, header)
		},
		Site: func(name string) (*api.Site, bool) {
			s := &api.Site{ObjectMeta: metav1.ObjectMeta{Name: name}}
			return s, name != "unknown"
		},
		User: func(r *http.Request) (user.Info, error) {
			if name := r.Header.Get("Authorization"); name != "" {
				return &user.DefaultInfo{Name: name}, nil
			}
			return nil, errors.New("no credentials")
		},
		LastHeard: func(string) time.Time { return time.Now() }, StillValid: func(context.Context, *http.Request) bool { return true },
		Rules: h.rules,
		Audit: func(event, who string, _ ...any) {
			h.mu.Lock()
			defer h.mu.Unlock()
			fmt.Fprintln(&h.audit, event, who)
		},
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "channel" {
			relay.ServeSite(w, r, "hq")
		} else {
			relay.ServeHTTP(w, r)
		}
	}))
	var wg sync.WaitGroup
	wg.Go(func() { _ = relay.Run(t.Context(), func() {}) })
	t.Cleanup(func() { wg.Wait(); server.Close() })
	h.url = server.URL
	return h
}

// as dials with a caller header of its own, which the hub must not pass on.
func (h *hub) as(name string) func(context.Context, flow.Target) (*stream.Conn, error) {
	return func(ctx context.Context, target flow.Target) (*stream.Conn, error) {
		return stream.Dial(ctx, http.DefaultTransport, h.url+target.Path(), http.Header{"Authorization": {name}, flow.HeaderCaller: {"site:other"}})
	}
}

func TestWhoReachesWhat(t *testing.T) {
	t.Parallel()
	h := newHub(t)
	for _, row := range []struct{ caller, site, want string }{
		{"channel", "shop", "200 site:hq"},
		{"olga", "shop", "200 user:olga"},
		{"vic", "shop", "403 Error: user vic is not an operator"},
		{"", "shop", "401"},
		{"olga", "unknown", "403"},
		{"channel", "unknown", "there is no site"},
		{"channel", "offline", "is not connected"},
		{"channel", "silent", "504 Error: site silent does not answer"},
		{"olga", "not_a_name", "400"},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = (&hubside.Side{Dial: h.as(row.caller), Errors: io.Discard}).Proxy(t.Context(), l) }()
		client := &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: l.Addr().String()})}}
		answer, err := client.Get("http://" + row.site + ".web.shop.svc.clusterset.local/")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if got := fmt.Sprint(answer.StatusCode, " ", string(body)); !strings.Contains(got, row.want) {
			t.Errorf("%s to %s: %s", row.caller, row.site, got)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, want := range []string{"service.open site:hq", "service.open olga", "service.refused vic"} {
		if !strings.Contains(h.audit.String(), want) {
			t.Errorf("the audit log lacks %q:\n%s", want, &h.audit)
		}
	}
}

func TestConnectionEndsWithItsGrant(t *testing.T) {
	t.Parallel()
	h := newHub(t)
	conn, err := h.as("olga")(t.Context(), flow.Target{Site: "shop", Namespace: "shop", Service: "web", Port: 80})
	if err != nil {
		t.Fatal(err)
	}
	h.rules.Set([]api.Grant{grant("olga", "viewer")})
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(conn); !strings.Contains(fmt.Sprint(err), "has ended") {
		t.Error(err)
	}
}
