package enrol_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/config"
)

func TestASiteTokenIsNamedAsSuch(t *testing.T) {
	const token = " atoll1.store-1.1.0.secret.checksum\n"
	if !config.IsSiteToken(token) {
		t.Fatal("site tokens have another prefix now")
	}
	_, _, _, err := enrol.ParseToken(token)
	if !errors.Is(err, enrol.ErrToken) || !strings.Contains(err.Error(), "a site token") {
		t.Errorf("ParseToken: %v", err)
	}
}
