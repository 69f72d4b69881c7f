package regionlink

import (
	"encoding/base64"
	"testing"

	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRegionToken(t *testing.T) {
	_, ca, err := enrol.NewAuthority()
	recorder.Must(t, err)
	token, key, err := NewToken("north", ca)
	recorder.Must(t, err)
	recorder.Save(t, "cli/region-token", []byte(token))
	recorder.Save(t, "cli/region-key", []byte(base64.StdEncoding.EncodeToString(key)))
}
