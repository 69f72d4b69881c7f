package dashboard

import (
	"regexp"
	"strings"
)

// What differs from site to site in messages that mean the same: digests, names that Kubernetes makes up, addresses, times, counts.
var sameCause = []struct {
	what *regexp.Regexp
	as   string
}{
	{regexp.MustCompile(`\b\d+ % staged, [\d.]+ \w+ to go`), "staging"},
	{regexp.MustCompile(`sha256:[0-9a-f]{8,}`), "sha256:…"},
	{regexp.MustCompile(`\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b`), "…"},
	{regexp.MustCompile(`(-[0-9a-z]+)*-[bcdf0-9ghj-np-tvwxz]{8,10}-[bcdfghj-np-tvwxz2456789]{5}\b`), "-…"}, // pod of a deployment
	{regexp.MustCompile(`\b((?i:pod|job)s?[ /]"?[a-z0-9./-]+)-([bcdfghj-np-tvwxz2456789]{5}|[0-9a-f]{5})\b`), "$1-…"},
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)?`), "…"},
	{regexp.MustCompile(`\[[0-9a-f]*:[0-9a-f:.]+\](:\d+)?|\b([0-9a-f]{1,4}:){7}[0-9a-f]{1,4}\b|\b([0-9a-f]{1,4}:)+(:[0-9a-f]{1,4})+\b`), "…"}, // IPv6
	{regexp.MustCompile(`\b\d\d:\d\d:\d\d(\.\d+)?\b`), "…"},
	{regexp.MustCompile(`\b(\d{1,3}\.){3}\d{1,3}(:\d+)?\b`), "…"},
	{regexp.MustCompile(`\b\d+(\.\d+)?(ms|s|m|h)(\d+(\.\d+)?(ms|s|m))*\b`), "…"},
	{regexp.MustCompile(`\b\d+/\d+\b`), "…"},
	{regexp.MustCompile(`\b\d+ of \d+ replicas ready\b`), "not all replicas ready"},
	{regexp.MustCompile(`\b\d+ (of|out of) \d+\b`), "…"},
	{regexp.MustCompile(`\b[0-9a-f]*\d[0-9a-f]*[a-f][0-9a-f]{6,}\b`), "…"},
}

const longestCause = 200

// Cause makes messages equal that mean the same at different sites.
func Cause(message, site string) string {
	if message == "" {
		return ""
	}
	if len(site) > 2 {
		message = strings.ReplaceAll(message, site, "…")
	}
	for _, s := range sameCause {
		message = s.what.ReplaceAllString(message, s.as)
	}
	message = strings.TrimSuffix(strings.Join(strings.Fields(message), " "), " after …")
	if r := []rune(message); len(r) > longestCause {
		message = string(r[:longestCause]) + "…"
	}
	return message
}
