package loginkey_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli/loginkey"
)

var sample = loginkey.Key{Hub: "https://[2001:db8::10]:8443", Token: "atollu_abc_tulip", Pin: "00ff"}

// Keys outlive the version that printed them.
func TestFormat(t *testing.T) {
	const want = "atolluser1.aHR0cHM6Ly9bMjAwMTpkYjg6OjEwXTo4NDQz.atollu_abc_tulip.00ff.adfd0fb5"
	if got := sample.Text(); got != want {
		t.Fatalf("the key is %s", got)
	}
	for _, text := range []string{want, "\ufeff" + want + " \r\n", "  echo " + want + " | atoll fleet login", "'" + want + "'"} {
		if got, err := loginkey.Parse(text); err != nil || got != sample {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestDamagedKeys(t *testing.T) {
	text := sample.Text()
	damaged := []string{
		loginkey.Key{Hub: "http://hub.example", Token: "tulip", Pin: "00"}.Text(),
		loginkey.Key{Hub: "https://hub.example", Token: "tulip"}.Text(),
	}
	for i := range text {
		damaged = append(damaged, text[:i], text[:i]+"~"+text[i+1:], text[:i]+text[i+1:])
	}
	for _, text := range damaged {
		if _, err := loginkey.Parse(text); err == nil || strings.Contains(err.Error(), "tulip") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(sample.Text())
	f.Add(loginkey.Prefix)
	f.Fuzz(func(t *testing.T, text string) {
		key, err := loginkey.Parse(text)
		if err != nil {
			return
		}
		if again, err := loginkey.Parse(key.Text()); err != nil || again != key {
			t.Errorf("%v became %v, %v", key, again, err)
		}
	})
}
