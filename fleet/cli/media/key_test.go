package media

import (
	"strings"
	"testing"
)

const armored = "-----BEGIN PGP PUBLIC KEY BLOCK-----\nComment: mirror\n\nmAJh\nYg==\n=AAAA\n-----END PGP PUBLIC KEY BLOCK-----\n"

func TestPublicKeys(t *testing.T) {
	const key = "\x98\x02ab"
	lengths := "\xc6\x01a" + "\xc2\xc1\x01" + strings.Repeat("a", 449) + "\xc2\xff\x00\x00\x00\x01a" + "\x89\x00\x01a"
	for name, row := range map[string]struct{ file, want string }{
		"binary":         {key, key},
		"armored":        {armored, key},
		"no padding":     {strings.Replace(armored, "mAJh\nYg==", "mARh\nYmNk", 1), "\x98\x04abcd"},
		"all lengths":    {lengths, lengths},
		"then a secret":  {lengths + "\x94\x02ab", ""},
		"secret subkey":  {key + "\xc7\x02ab", ""},
		"then armor":     {key + strings.ReplaceAll(armored, "PUBLIC", "PRIVATE"), ""},
		"truncated":      {key[:3], ""},
		"two, with CRLF": {strings.ReplaceAll(armored+armored, "\n", "\r\n"), key + key},
		"secret":         {"\x94\x02ab", ""},
		"armored secret": {strings.ReplaceAll(armored, "PUBLIC", "PRIVATE"), ""},
		"empty":          {"", ""},
		"too large":      {strings.Repeat(key, maxKeyBytes), ""},
	} {
		if got, err := publicKeys([]byte(row.file)); string(got) != row.want || (err != nil) != (row.want == "") {
			t.Errorf("%s: %.20q, %v", name, got, err)
		}
	}
}

func FuzzPublicKeys(f *testing.F) {
	f.Add([]byte(armored))
	f.Fuzz(func(t *testing.T, file []byte) {
		if key, err := publicKeys(file); (err == nil) != (len(key) > 0) || len(key) > len(file) {
			t.Errorf("%q gives %q, %v", file, key, err)
		}
	})
}
