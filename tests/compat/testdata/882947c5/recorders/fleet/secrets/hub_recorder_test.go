package secrets

import (
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderGeneratorFiles(t *testing.T) {
	read := func(name string) []byte {
		data, err := os.ReadFile("../render/testdata/sops/" + name)
		recorder.Must(t, err)
		return data
	}
	var files GeneratorFiles
	env, err := files.Env(read("db.env"))
	recorder.Must(t, err)
	_, password, _ := strings.Cut(string(env), "PASSWORD=")
	password, _, _ = strings.Cut(password, "\n")
	encode := base64.StdEncoding.EncodeToString
	secret := map[string]any{"apiVersion": "v1", "kind": "Secret", "metadata": map[string]any{"name": "db"}, "data": map[string]any{
		"PASSWORD":   encode([]byte(password)),
		"key.bin":    encode(files.File("key.bin", "key.bin", read("key.bin"))),
		"login.json": encode(files.File("login.json", "login.json", read("login.json"))),
	}}
	recorder.Must(t, files.Attach(secret, false))
	bundle, _, err := wire.Bundle{App: "till", Objects: []map[string]any{secret}}.Encode()
	recorder.Must(t, err)
	recorder.Save(t, "hub/generator/bundle.json", bundle)
	recorder.SaveFile(t, "hub/generator/secrets.key", "testdata/key.txt")
}
