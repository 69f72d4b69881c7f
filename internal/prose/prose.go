// Package prose formats counts, sizes, lists, commits and long text for messages.
package prose

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
)

// Count returns a number with its noun, such as "1 site" or "3 sites". The noun's plural must end in a plain "s".
func Count(n int, noun string) string {
	return fmt.Sprintf("%d %s", n, Pick(n, noun, noun+"s"))
}

// Pick returns the form of a word that agrees with n, such as "gets" or "get".
func Pick(n int, singular, plural string) string {
	if n == 1 {
		return singular
	}
	return plural
}

// List joins names as "a, b and c". Of more than five, four are named and the rest counted.
func List(names []string) string {
	const most = 5
	switch n := len(names); {
	case n > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most-1], ", "), n-most+1)
	case n > 1:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// Some joins the first names as "a, b and 3 more", or all of them as "a, b" if there are no more than most.
func Some(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// ShortCommit abbreviates a commit hash.
func ShortCommit(commit string) string { return commit[:min(12, len(commit))] }

// Truncate returns valid UTF-8 of at most maxBytes, so that text from users fits a field of an API object.
func Truncate(s string, maxBytes int) string {
	s = strings.ToValidUTF8(s, "?")
	for len(s) > maxBytes {
		s = strings.ToValidUTF8(s[:maxBytes], "")
	}
	return s
}

// Bytes writes a size as "512 MiB" or "1.5 GiB". A negative size, such as overdrawn room, counts as none.
func Bytes[N int | int64 | uint64](n N) string { return humanize.IBytes(uint64(max(n, 0))) }
