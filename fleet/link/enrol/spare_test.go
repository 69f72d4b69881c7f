package enrol_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/spare"
)

func TestASparesApprovalExpires(t *testing.T) {
	store, now := enrol.NewMemoryStore(), time.Now()
	service := enrol.NewService(enrol.Config{Store: store, Now: func() time.Time { return now }, Log: slog.New(slog.DiscardHandler)})
	expect := func(recipient, want string) {
		t.Helper()
		w, body := httptest.NewRecorder(), strings.NewReader(fmt.Sprintf(`{"recipient":%q}`, recipient))
		service.SpareHandler(nil)(w, httptest.NewRequest(http.MethodPost, spare.Path, body))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("got %s, want %s", w.Body, want)
		}
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	recipient := key.Recipient().String()
	expect("age1", "not a public age key")
	expect(recipient, "{}")
	err = store.ChangeWaiting(t.Context(), enrol.CodeOf(spare.KeyHash(recipient)), func(w *enrol.Waiting) error {
		w.Site, w.Spare.Grant, w.Spare.Expires = "shop", []byte{1}, now.Add(time.Hour)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	expect(recipient, "grant")
	now = now.Add(2 * time.Hour)
	expect(recipient, "{}")
}
