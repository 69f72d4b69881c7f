package enrol_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
)

// restoredHub knows the old key of shop, and has forgotten the newer one, which waits with a code.
func restoredHub(t *testing.T) (h *hub, old, newer enrol.Identity, code string) {
	h = startHub(t)
	old, err := h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "shop"}), "")
	must(t, err)
	backup, err := h.store.Site(t.Context(), "shop")
	must(t, err)
	h.skew.Add(int64(time.Minute))
	newer, err = h.enrol(t, newIdentity(t, h), h.token(t, enrol.TokenSpec{Site: "shop", Replaces: true}), "")
	must(t, err)
	must(t, h.store.ChangeSite(t.Context(), "shop", func(s *enrol.Site) error { *s = backup; return nil }))

	_, refusal := h.authenticate(t, newer)
	room, err := h.store.Waiting(t.Context())
	if err != nil || len(room) != 1 || !errors.Is(refusal, enrol.ErrUnknown) || !strings.Contains(remedy.Of(refusal), room[0].ID) {
		t.Fatalf("the site is told %v (%s); waiting: %+v, %v", refusal, remedy.Of(refusal), room, err)
	}
	return h, old, newer, room[0].ID
}

func TestAForgottenKeyIsApprovedByCode(t *testing.T) {
	h, old, newer, code := restoredHub(t)
	if _, err := h.client().Renew(t.Context(), newer); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("a renewal before the approval: %v", err)
	}
	if err := h.Approve(t.Context(), code, "other", "ann", nil); err == nil {
		t.Error("the key was approved for another site")
	}
	must(t, h.Approve(t.Context(), code, "shop", "ann", nil))
	if _, err := h.authenticate(t, newer); !errors.Is(err, enrol.ErrExpired) {
		t.Fatalf("the site is not asked to renew: %v", err)
	}
	_, err := h.client().Renew(t.Context(), newer)
	must(t, err)
	_, err = h.authenticate(t, newer)
	must(t, err)
	if _, err := h.authenticate(t, old); !errors.Is(err, enrol.ErrUnknown) || len(h.revoked) != 1 {
		t.Errorf("the old key: %v; closed channels: %v", err, h.revoked)
	}
	if room, err := h.store.Waiting(t.Context()); err != nil || len(room) > 0 {
		t.Errorf("the old key can be approved: %+v, %v", room, err)
	}
}

func TestARevocationEndsTheApprovalOfAForgottenKey(t *testing.T) {
	h, _, newer, code := restoredHub(t)
	must(t, h.Approve(t.Context(), code, "shop", "ann", nil))
	_, err := h.Revoke(t.Context(), "shop", "stolen", false)
	must(t, err)
	if _, err := h.client().Renew(t.Context(), newer); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("a renewal: %v", err)
	}
	if id, _ := h.enrol(t, newer, "", "shop"); id.Certificate != nil {
		t.Error("the key has enrolled without a token")
	}
}
