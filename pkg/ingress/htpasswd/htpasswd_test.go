package htpasswd_test

import (
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/htpasswd"
)

func TestHashesOfRealPrograms(t *testing.T) {
	for command, usable := range map[string]bool{
		"htpasswd -ni ann": true, "htpasswd -niB ann": true, "htpasswd -nis ann": true,
		"htpasswd -ni2 ann": true, "htpasswd -ni5 ann": true, "htpasswd -ni5 -r 1234 ann": true,
		"htpasswd -nid ann": false, "htpasswd -nip ann": false,
		"openssl passwd -stdin -apr1": true, "openssl passwd -stdin -1": true, "openssl passwd -stdin -5": true,
		"openssl passwd -stdin -6": true, "openssl passwd -stdin -6 -salt rounds=2000$short": true,
	} {
		t.Run(command, func(t *testing.T) {
			args := strings.Fields(command)
			if _, err := exec.LookPath(args[0]); err != nil {
				t.Skipf("needs %s: scripts/deps test", args[0])
			}
			for _, password := range []string{"x", "Grüße: $1 und mehr", strings.Repeat("long", 25)} {
				cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
				cmd.Stdin = strings.NewReader(password + "\n")
				out, err := cmd.Output()
				if err != nil {
					t.Fatal(err)
				}
				users, err := htpasswd.Parse([]byte("ann:" + strings.TrimPrefix(string(out), "ann:")))
				if hash := users["ann"]; (err == nil) != usable || htpasswd.Verify(hash, password) != usable {
					t.Errorf("%q for %q: got %v, want usable %v", out, password, err, usable)
				}
				for _, wrong := range []string{"", "y" + password, users["ann"]} {
					if htpasswd.Verify(users["ann"], wrong) {
						t.Errorf("%q accepts %q", out, wrong)
					}
				}
			}
		})
	}
}

const hash = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="

func TestParse(t *testing.T) {
	for file, want := range map[string]string{
		"\uFEFF# staff\r\nann:" + hash + "\r\n\r\nbob:" + hash + ":Bob": "2 <nil>",
		"ann:" + hash + "\nann:" + hash:                                 "1 line 2 repeats a user",
		"secret\nann:" + hash + "\nbob:secret":                          "1 line 1 is not USER:HASH in UTF-8 (2 unusable lines in all)",
		"ann:$2y$15$" + strings.Repeat("a", 53):                         "0 line 1 has an unsupported, damaged or too costly hash",
		"\n":                                                            "0 it lists no user",
		strings.Repeat("#", htpasswd.MaxBytes+1):                        "0 it has 262145 bytes, and the limit is 262144",
	} {
		if users, err := htpasswd.Parse([]byte(file)); fmt.Sprint(len(users), err) != want {
			t.Errorf("%.60q: got %v and %v, want %s", file, users, err, want)
		}
	}
}

// Nodes read what the leader has formatted, and must find the same users.
func FuzzParse(f *testing.F) {
	f.Add([]byte("ann:" + hash + "\nbob:$apr1$a$" + strings.Repeat("b", 22) + "\ncy:$5$rounds=1000$a$" + strings.Repeat("b", 43)))
	f.Fuzz(func(t *testing.T, file []byte) {
		users, err := htpasswd.Parse(file)
		if again, _ := htpasswd.Parse(users.Format()); !maps.Equal(users, again) || (len(users) == 0 && err == nil) {
			t.Errorf("got %q and %v, then %q", users, err, again)
		}
		if htpasswd.Verify(users["bob"], "") {
			t.Errorf("%q accepts the empty password", users["bob"])
		}
	})
}
