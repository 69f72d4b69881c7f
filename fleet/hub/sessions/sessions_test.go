package sessions

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

// failingStore takes a number of writes, and then fails.
type failingStore struct {
	Store
	writes atomic.Int64
}

func (f *failingStore) AppendObjects(context.Context, sites.Kind, []sites.LogEntry) error {
	if f.writes.Add(-1) < 0 {
		return errors.New("the disk is full")
	}
	return nil
}

func (f *failingStore) ChangeObject(ctx context.Context, kind sites.Kind, _ string, _ func([]byte) ([]byte, error)) error {
	return f.AppendObjects(ctx, kind, nil)
}

// The node here sends without end, and has no timer of its own.
func TestWhatEndsAShell(t *testing.T) {
	current := api.SiteStatus{Capability: wire.Capability}
	for want, row := range map[string]struct {
		status  api.SiteStatus
		writes  int64
		send    session.Message
		started bool
	}{
		"record the shell: the disk is full": {current, 0, session.Message{}, false},
		"the disk is full":                   {current, 1, session.Message{Type: session.Stdout, Data: make([]byte, 999)}, true},
		"its limit of 16 MiB":                {current, 999, session.Message{Type: session.Stdout, Data: make([]byte, session.MaxDataBytes)}, true},
		"unexpected message of type 'i'":     {current, 999, session.Message{Type: session.Stdin}, true},
		"the session has expired":            {current, 999, session.Message{}, true},
		"is an adopted cluster":              {api.SiteStatus{Adopted: true, Capability: wire.Capability}, 999, session.Message{}, false},
		"atoll is older than 0.6":            {api.SiteStatus{Agent: "v1"}, 999, session.Message{}, false},
	} {
		t.Run(want, func(t *testing.T) {
			var started atomic.Bool
			var wg sync.WaitGroup
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				wg.Add(1)
				defer wg.Done()
				conn, err := stream.Accept(w, r)
				if err != nil {
					return
				}
				_, err = session.ReadMessage(conn)
				for started.Store(err == nil); err == nil && row.send.Type != 0; {
					err = session.NewSender(conn).Send(row.send)
				}
				<-conn.Done()
			}))
			defer node.Close()
			store, rules := &failingStore{}, access.NewRules(nil)
			store.writes.Store(row.writes)
			rules.Set([]api.Grant{{Spec: api.GrantSpec{Subjects: []api.Subject{{Name: "ann"}}, Role: "admin", Sessions: []string{"shell"}}}})
			s := New(Config{
				User:       func(*http.Request) (user.Info, error) { return &user.DefaultInfo{Name: "ann"}, nil },
				StillValid: func(context.Context, *http.Request) bool { return true },
				Site:       func(string) (*api.Site, bool) { return &api.Site{Status: row.status}, true },
				Dial: func(ctx context.Context, _ string, r session.Request) (*stream.Conn, error) {
					if r.User != "ann" {
						t.Errorf("the node is told the user %q", r.User)
					}
					return stream.Dial(ctx, http.DefaultTransport, node.URL, nil)
				},
				Rules: rules, Store: store, Keys: newKeys(t), Audit: func(string, string, ...any) {}, Log: slog.New(slog.DiscardHandler),
			})
			hub := httptest.NewServer(routetest.Mount(s.Routes()))
			defer hub.Close()
			r := session.Request{Kind: session.Shell, Node: "n1", Reason: "test", For: time.Minute, User: "somebody else"}
			if strings.Contains(want, "expired") {
				r.For = time.Second
			}
			conn, err := stream.Dial(t.Context(), http.DefaultTransport, hub.URL+"/v1/sites/a/session", r.Header())
			for err == nil {
				_, err = session.ReadMessage(conn)
			}
			s.Stop()
			wg.Wait()
			if !strings.Contains(err.Error(), want) || started.Load() != row.started {
				t.Errorf("started: %t; %v", started.Load(), err)
			}
		})
	}
}
