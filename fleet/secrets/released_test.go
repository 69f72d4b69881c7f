package secrets_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestGeneratorFilesOfARelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/hub/generator")
	secret := checktest.Must(wire.DecodeBundle(f.Read("bundle.json"))).Objects[0]
	keys := checktest.Must(secrets.LoadKeyring(f.Path("secrets.key")))
	f.Must(secrets.Put(secret, checktest.Must(keys.Open(secret))))
	data, _ := secret["data"].(map[string]any)
	for key, want := range map[string]string{"PASSWORD": "hunter2", "key.bin": "hunter2\x00\xff\r\n", "login.json": `"auth": "hunter2<"`} {
		encoded, _ := data[key].(string)
		if got := checktest.Must(base64.StdEncoding.DecodeString(encoded)); !strings.Contains(string(got), want) {
			t.Errorf("%s is %q", key, got)
		}
	}
}

func TestStoredVariable(t *testing.T) {
	f := releasedtest.Open(t, "108b1e5f/hub/variable")
	for _, key := range []string{"hub.key", "region.key"} {
		opener := checktest.Must(secrets.ParseKeyring(f.Read(key))).Variables()
		if got, err := opener.Open("oslo", "pos.terminalKey", string(f.Read("value.txt"))); got != "hunter2\n${é}" {
			t.Errorf("%s opens %q: %v", key, got, err)
		}
	}
}
