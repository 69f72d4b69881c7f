package prose_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/prose"
)

func TestProse(t *testing.T) {
	for _, row := range []struct{ got, want string }{
		{prose.Count(0, "site"), "0 sites"},
		{prose.Count(1, "site"), "1 site"},
		{prose.Count(2, "more site"), "2 more sites"},
		{prose.Some([]string{"a", "b"}, 2), "a, b"},
		{prose.Some([]string{"a", "b", "c"}, 2), "a, b and 1 more"},
		{prose.ShortCommit("0123456789abcdef"), "0123456789ab"},
		{prose.Bytes(1023), "1023 B"},
		{prose.Bytes(512 << 20), "512 MiB"},
		{prose.Bytes(3 << 29), "1.5 GiB"},
		{prose.Bytes(-1), "0 B"},
		{prose.ShortCommit("0123"), "0123"},
		{prose.Truncate("tromsø", 6), "troms"},
		{prose.Truncate("a\xffb", 10), "a?b"},
	} {
		if row.got != row.want {
			t.Errorf("got %q, want %q", row.got, row.want)
		}
	}
}
