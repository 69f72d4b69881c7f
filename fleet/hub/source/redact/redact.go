// Package redact removes credentials from what another server has answered. Error pages may quote the request, so the
// code that sends a credential cleans the answer before the text is stored, logged or passed on.
package redact

import (
	"encoding/base64"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const placeholder = "[redacted]"

// shortestPart keeps words such as "git" or "api", which a URL or a header has beside a credential, in the text.
const shortestPart = 8

var base64Run = regexp.MustCompile(`[A-Za-z0-9+/]{4,}={0,2}`)

// Text replaces each secret, and each word in base64 that holds one, as a header for basic authentication does.
func Text(text string, secrets ...string) string {
	secrets = slices.DeleteFunc(slices.Clone(secrets), func(secret string) bool { return secret == "" })
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	text = base64Run.ReplaceAllStringFunc(text, func(word string) string {
		decoded, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(word, "=")) // a word that was cut decodes in part
		if slices.ContainsFunc(secrets, func(secret string) bool { return strings.Contains(string(decoded), secret) }) {
			return placeholder
		}
		return word
	})
	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, placeholder)
	}
	return text
}

// Error returns err with the message that Text gives. Its causes stay as they are, for errors.Is and the remedy.
func Error(err error, secrets ...string) error {
	if err == nil {
		return nil
	}
	return &redactedError{Text(err.Error(), secrets...), err}
}

type redactedError struct {
	text  string
	cause error
}

func (e *redactedError) Error() string { return e.text }
func (e *redactedError) Unwrap() error { return e.cause }

// InURL returns the parts of a URL that may be credentials: its login and the values of its query.
func InURL(address string) (secrets []string) {
	u, err := url.Parse(address)
	if err != nil {
		return nil
	}
	password, _ := u.User.Password()
	parts := []string{u.User.Username()}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.Index(pair, "=")+1:]
		decoded, _ := url.QueryUnescape(value) // a malformed value can be quoted only as it is
		parts = append(parts, value, decoded)
	}
	return append(long(parts), password)
}

// InHeader returns the parts of a header's value that may be credentials.
func InHeader(value string) []string {
	parts := strings.Fields(value)
	if len(parts) != 2 || !strings.EqualFold(parts[0], "Basic") {
		return long(parts)
	}
	login, _ := base64.StdEncoding.DecodeString(parts[1]) // a malformed value can be quoted only as it is
	_, password, _ := strings.Cut(string(login), ":")
	return []string{parts[1], password}
}

func long(parts []string) []string {
	return slices.DeleteFunc(parts, func(part string) bool { return len(part) < shortestPart })
}
