package loginkey_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/cli/loginkey"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestKeyOfARelease(t *testing.T) {
	got, err := loginkey.Parse(string(releasedtest.Read(t, "993c5ade/cli/login-key")))
	if want := (loginkey.Key{Hub: "https://hub.example", Token: "atollu_token", Pin: "pin"}); err != nil || got != want {
		t.Errorf("the key is %+v, %v", got, err)
	}
}
