package redact

import (
	"encoding/json"
	"strings"
)

// minFieldBytes is above MinBytes, because most short values in a file are ports, sizes and switches.
const minFieldBytes = 8

// AddFields registers each value of a secret file in JSON, or with lines of name=value or name: value. An app logs
// such a value alone, and its name need not look secret. Plain lower-case words, such as "disabled", are left out.
func (r *Redactor) AddFields(file string) {
	var tree any
	if json.Unmarshal([]byte(file), &tree) == nil {
		r.addStrings(tree)
		return
	}
	for line := range strings.Lines(file) {
		if at := strings.IndexAny(line, "=:"); at > 0 {
			r.addField(unquote(strings.TrimSpace(line[at+1:])))
		}
	}
}

func (r *Redactor) addStrings(tree any) {
	switch v := tree.(type) {
	case string:
		r.addField(v)
	case []any:
		for _, item := range v {
			r.addStrings(item)
		}
	case map[string]any:
		for _, item := range v {
			r.addStrings(item)
		}
	}
}

func (r *Redactor) addField(value string) {
	if len(value) >= minFieldBytes && strings.ContainsFunc(value, func(c rune) bool { return c < 'a' || c > 'z' }) {
		r.addEncoded(value)
	}
}

// unquote removes the quotes around a value, or the comment after it.
func unquote(value string) string {
	for _, quote := range []string{`"`, `'`} {
		if rest, quoted := strings.CutPrefix(value, quote); quoted {
			value, _, _ = strings.Cut(rest, quote)
			return value
		}
	}
	value, _, _ = strings.Cut(value, " #")
	return strings.TrimSpace(value)
}
