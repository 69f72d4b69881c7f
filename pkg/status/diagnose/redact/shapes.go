package redact

import (
	"regexp"
	"slices"
	"strings"
)

// Each pattern starts with a literal, which lets regexp skip through megabytes of log. Where a pattern has a group,
// only the group is secret.
var patterns = []*regexp.Regexp{
	regexp.MustCompile(`atoll(?:1\.|hub1\.|u_)[\w.:+/=~-]+`),
	regexp.MustCompile(`A10[0-9a-f]{64}::\S+`),
	regexp.MustCompile(`K10[0-9a-f]{64}::\S+`),
	regexp.MustCompile(`AGE-SECRET-KEY-[\w-]+`),
	regexp.MustCompile(`eyJ[\w-]{8,}\.[\w-]+\.[\w.-]*`),
	regexp.MustCompile(`AKIA[0-9A-Z]{16}`),
	regexp.MustCompile(`gh(?:[pousr]_)\w{20,}`),
	regexp.MustCompile(`github_pat_\w{20,}`),
	regexp.MustCompile(`glpat-[\w-]{20,}`),
	regexp.MustCompile(`k_(?:live|test)_\w{10,}`),
	regexp.MustCompile(`earer ([\w.+/=~-]{8,})`),
	regexp.MustCompile(`Basic ([A-Za-z0-9+/]{8,}=*)`),
	// A key whose end was cut off is removed to the end of the text.
	regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----.*?(?:-----END [A-Z ]*-----|\z)`),
	// A URL's password, a user name that stands alone (which is a token), and the query.
	regexp.MustCompile(`://[^\s/:"]*:([^\s"]*)@`),
	regexp.MustCompile(`://([^\s/:"]+)@`),
	regexp.MustCompile(`://[^\s?"]+\?([^\s"\\]+)`),
}

// secretSuffixes end the names of settings, variables, flags and headers whose values are secret.
var secretSuffixes = []string{
	"password", "passwd", "passphrase", "pwd", "pass", "secret", "token", "apikey", "accesskey", "secretkey", "privatekey",
	"accountkey", "signingkey", "encryptionkey", "licensekey", "keydata", "credential", "credentials", "authorization",
	"auth", "cookie", "signature", "dsn", "connectionstring",
}

// SecretName reports whether the value of a setting, variable or header with this name is secret.
func SecretName(name string) bool {
	plain := strings.Map(func(c rune) rune {
		if c == '-' || c == '_' || c == '.' {
			return -1
		}
		return c
	}, strings.ToLower(name))
	return slices.ContainsFunc(secretSuffixes, func(suffix string) bool { return strings.HasSuffix(plain, suffix) })
}

// shapes finds what looks like a secret.
func shapes(text string) []span {
	spans := slices.Concat(assignments(text), encodedRuns(text))
	for _, pattern := range patterns {
		for _, match := range pattern.FindAllStringSubmatchIndex(text, -1) {
			spans = append(spans, span{match[len(match)-2], match[len(match)-1]})
		}
	}
	return slices.DeleteFunc(spans, func(s span) bool { return s.from >= s.to || text[s.from:s.to] == Marker })
}

// assignments finds the values of secret names: name=value, name: value, "name": "value" and --name value.
func assignments(text string) (spans []span) {
	for i := 0; i < len(text); {
		start := i
		for i < len(text) && isName(text[i]) {
			i++
		}
		if i == start {
			i++
			continue
		}
		name := text[start:i]
		at := skip(text, skip(text, i, `\"'`), " \t")
		switch {
		case at < len(text) && (text[at] == '=' || text[at] == ':'):
			at = skip(text, at, "=:>")
		case at > i && strings.HasPrefix(name, "--"):
		default:
			continue
		}
		if !SecretName(name) {
			continue
		}
		// After a bare "=", a space means that the value is empty.
		if text[i] != '=' {
			at = skip(text, at, " \t")
		}
		value := valueAt(text, at, startsLine(text, start) || isHeader(name))
		spans, i = append(spans, value), max(i, value.to)
	}
	return spans
}

// valueAt returns the value that starts at text[at]: a quoted string, a word, or the rest of the line.
func valueAt(text string, at int, wholeLine bool) span {
	at = skip(text, at, "[") // Go prints a header's values as a list
	if strings.HasPrefix(text[at:], Marker[1:]) {
		return span{}
	}
	for _, quote := range []string{`\"`, `"`, `'`} {
		if !strings.HasPrefix(text[at:], quote) {
			continue
		}
		from := at + len(quote)
		to := from
		for to < len(text) && text[to] != '\n' && !strings.HasPrefix(text[to:], quote) {
			if text[to] == '\\' {
				to++
			}
			to++
		}
		return span{from, min(to, len(text))}
	}
	ends := " \t\r\n"
	if wholeLine {
		ends = "\r\n"
	}
	if n := strings.IndexAny(text[at:], ends); n >= 0 {
		return span{at, at + n}
	}
	return span{at, len(text)}
}

// isHeader reports whether the value has several words, as in "Authorization: Token abc".
func isHeader(name string) bool {
	name = strings.ToLower(name)
	return strings.HasSuffix(name, "authorization") || strings.HasSuffix(name, "cookie")
}

// startsLine reports whether only indentation precedes text[at], as in YAML and environment files.
func startsLine(text string, at int) bool {
	before := strings.TrimRight(text[:at], " \t")
	return before == "" || before[len(before)-1] == '\n'
}

// minRunBytes is the length of an AWS secret key. The lines of a PEM key are longer.
const minRunBytes = 40

// encodedRuns finds long base64. Digests and container IDs stay, because hex has no capitals beside small letters.
func encodedRuns(text string) (spans []span) {
	for i := 0; i < len(text); i++ {
		start := i
		var upper, lower, digit bool
	run:
		for ; i < len(text); i++ {
			switch c := text[i]; {
			case c >= 'A' && c <= 'Z':
				upper = true
			case c >= 'a' && c <= 'z':
				lower = true
			case c >= '0' && c <= '9':
				digit = true
			case c != '+' && c != '/':
				break run
			}
		}
		if i-start >= minRunBytes && upper && lower && digit {
			spans = append(spans, span{start, i})
		}
	}
	return spans
}

func isName(c byte) bool {
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' || c == '_' || c == '.'
}

func skip(text string, at int, set string) int {
	for at < len(text) && strings.IndexByte(set, text[at]) >= 0 {
		at++
	}
	return at
}
