package loginkey

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderLoginKey(t *testing.T) {
	recorder.Save(t, "cli/login-key", []byte(Key{Hub: "https://hub.example", Token: "atollu_token", Pin: "pin"}.Text()))
}
