package dashboard

import (
	"context"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// sessionRows does what the hub's SessionStore does, whose package would link all of Kubernetes.
type sessionRows struct {
	SessionStore
	rows *sites.Store
}

func (s sessionRows) Put(ctx context.Context, name string, body []byte) error {
	return s.rows.ChangeObject(ctx, "session", name, func([]byte) ([]byte, error) { return body, nil })
}

func (sessionRows) All(context.Context) ([][]byte, error) { return nil, nil }

func TestRecorderSession(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/session.jsonl")})
	recorder.Must(t, err)
	browser := httptest.NewRecorder()
	_, err = NewSessions(sessionRows{rows: rows}, func() time.Time { return recorder.Time }).Begin(t.Context(), browser, "atollu_token")
	recorder.Must(t, err)
	cookie := browser.Result().Cookies()[0]
	recorder.Save(t, "hub/session-cookie", []byte(cookie.Name+"="+cookie.Value))
}
