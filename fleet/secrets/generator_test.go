package secrets_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// sopsFiles were written by sops; fleet/render tests them with kustomize.
const sopsFiles = "../render/testdata/sops"

func testKeyring(t testing.TB) *secrets.Keyring {
	t.Helper()
	k, err := secrets.LoadKeyring("testdata/key.txt")
	checktest.NoError(t, err)
	return k
}

// generated returns what a site gets for a file under `files`.
func generated(k *secrets.Keyring, data []byte) (string, error) {
	var files secrets.GeneratorFiles
	standIn := files.File("a", "a", data)
	if standIn == nil {
		return string(data), nil
	}
	secret := map[string]any{"apiVersion": "v1", "kind": "Secret", "data": map[string]any{"a": base64.StdEncoding.EncodeToString(standIn)}}
	if err := files.Attach(secret, false); err != nil {
		return "", err
	}
	values, err := k.Open(secret)
	if err != nil {
		return "", err
	}
	encoded, _ := values[0].Value.(string)
	plain, err := base64.StdEncoding.DecodeString(encoded)
	return string(plain), err
}

func TestFilesSavedByEditors(t *testing.T) {
	k := testKeyring(t)
	for _, name := range []string{"db.env", "key.bin", "login.json", "config.yaml"} {
		data, err := os.ReadFile(filepath.Join(sopsFiles, name))
		checktest.NoError(t, err)
		want, err := generated(k, data)
		if err != nil || !strings.Contains(want, "hunter2") {
			t.Fatalf("%s: %q, %v", name, want, err)
		}
		crlf := strings.ReplaceAll(string(data), "\n", "\r\n")
		var wide []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + crlf)) {
			wide = append(wide, byte(unit), byte(unit>>8))
		}
		for form, saved := range map[string][]byte{"CRLF": []byte(crlf), "BOM": []byte("\ufeff" + crlf), "UTF-16": wide,
			"CR": []byte(strings.ReplaceAll(crlf, "\r\n", "\r")), "trailing spaces": []byte(strings.ReplaceAll(string(data), "]\n", "] \n"))} {
			if got, err := generated(k, saved); err != nil || got != want {
				t.Errorf("%s with %s: %q, %v", name, form, got, err)
			}
		}
		if got, err := generated(k, []byte(strings.NewReplacer("PASSWORD=", "MOVED=", `"auth"`, `"moved"`, "z:", "y:", `"data"`, `"moved"`).Replace(string(data)))); err == nil {
			t.Errorf("%s: a value that was moved is opened: %q", name, got)
		}
	}
}

func TestDamagedJSONIsNotReadAsYAML(t *testing.T) {
	data, err := os.ReadFile(filepath.Join(sopsFiles, "key.bin"))
	checktest.NoError(t, err)
	damaged := strings.Replace(string(data), "\t}\n}", "\t},\n}", 1)
	if got, err := generated(testKeyring(t), []byte(damaged)); err != nil || got != damaged {
		t.Errorf("the file must stay ciphertext, which the checks refuse: %q, %v", got, err)
	}
}

func FuzzGeneratorFiles(f *testing.F) {
	k := testKeyring(f)
	names, err := filepath.Glob(sopsFiles + "/*")
	if err != nil || len(names) == 0 {
		f.Fatalf("no seeds: %v", err)
	}
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, envErr := new(secrets.GeneratorFiles).Env(data)
		_, fileErr := generated(k, data)
		for _, err := range []error{envErr, fileErr} {
			if err != nil && strings.Contains(err.Error(), "hunter") && !strings.Contains(string(data), "hunter") {
				t.Errorf("the error gives a secret away: %v", err)
			}
		}
	})
}
