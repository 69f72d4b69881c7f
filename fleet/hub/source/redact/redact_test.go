package redact_test

import (
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/source/redact"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestText(t *testing.T) {
	for _, c := range []struct {
		text    string
		secrets []string
		want    string
	}{
		{"Basic aHViOmh1bnRlcjI= is hub:hunter2", []string{"hunter2", ""}, "Basic [redacted] is hub:[redacted]"},
		{"Basic aHViOmh1bnRlcjI= is hub:hunter2", redact.InHeader("Basic aHViOmh1bnRlcjI="), "Basic [redacted] is hub:[redacted]"},
		{"Bearer 12345678 has expired", redact.InHeader("Bearer 12345678"), "Bearer [redacted] has expired"},
		{"git: /a?t=1234%2F5678 is 1234/5678", redact.InURL("https://git@example.com/a?t=1234%2F5678"), "git: /a?t=[redacted] is [redacted]"},
		{"no such repository", redact.InURL("git@example.com:a.git"), "no such repository"},
	} {
		if got := redact.Text(c.text, c.secrets...); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestErrorKeepsCauseAndRemedy(t *testing.T) {
	err := redact.Error(remedy.Wrap(fs.ErrNotExist, "create it"), "file")
	if err.Error() != "[redacted] does not exist" || !errors.Is(err, fs.ErrNotExist) || remedy.Of(err) != "create it" {
		t.Errorf("%v, with the remedy %q", err, remedy.Of(err))
	}
}

func FuzzText(f *testing.F) {
	f.Add("Basic aHViOmh1bnRlcjI=", "https://a:b@example.com/?c=%zz")
	f.Fuzz(func(t *testing.T, text, address string) {
		const secret = "hunter2"
		if got := redact.Text(text+secret, append(redact.InURL(address), secret)...); strings.Contains(got, secret) {
			t.Errorf("got %q", got)
		}
		redact.InHeader(text)
	})
}
