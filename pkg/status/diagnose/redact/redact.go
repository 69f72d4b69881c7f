// Package redact removes secrets from text that is about to leave a node.
//
// A secret is found in two ways: by its value, which the caller supplies from Secrets and settings, and by its shape,
// such as a token's prefix or the password in a URL. Both only mark spans of the original text, which are replaced in
// one pass, so a match cannot hide or split another. In doubt the package removes too much.
package redact

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Marker stands where a secret was.
const Marker = "[redacted]"

const (
	// MinBytes is the shortest value that is searched for. Shorter ones would match in most words and numbers.
	MinBytes = 6
	// minLineBytes is the same for one line of a longer value, because short lines of a file are mostly syntax.
	minLineBytes = 12
	// maxValueBytes is the longest value that is searched for whole. The lines of a longer one still are.
	maxValueBytes = 16 << 10
)

// Redactor knows secret values. The zero value finds secrets by their shape alone. Add must not run concurrently with
// other calls.
type Redactor struct {
	byPrefix map[string][]string // by the first MinBytes bytes
	known    map[string]bool
}

type span struct{ from, to int }

// Add registers a secret value, its usual encodings, its lines, and the secrets that Harvest finds in it.
func (r *Redactor) Add(value string) {
	r.addEncoded(value)
	r.addEncoded(strings.TrimSpace(value))
	for line := range strings.Lines(value) {
		if line = strings.TrimSpace(line); len(line) >= minLineBytes && !strings.HasPrefix(line, "-----") {
			r.addExact(line)
		}
	}
	r.Harvest(value)
}

// Harvest registers the secrets that can be recognised in a text which is not secret as a whole, such as a
// configuration file or a URL. They are then also removed where they appear without that context.
func (r *Redactor) Harvest(text string) {
	for _, s := range shapes(text) {
		found := text[s.from:s.to]
		r.addEncoded(found)
		if decoded, err := url.PathUnescape(found); err == nil {
			r.addEncoded(decoded)
		}
	}
}

func (r *Redactor) addEncoded(value string) {
	if len(value) < MinBytes || len(value) > maxValueBytes {
		return
	}
	raw := []byte(value)
	inJSON, _ := json.Marshal(value) // a string always encodes
	quoted := strconv.Quote(value)
	for _, form := range []string{
		value, url.QueryEscape(value), url.PathEscape(value), string(inJSON[1 : len(inJSON)-1]), quoted[1 : len(quoted)-1],
		base64.RawStdEncoding.EncodeToString(raw), base64.RawURLEncoding.EncodeToString(raw), hex.EncodeToString(raw),
	} {
		r.addExact(form)
	}
}

func (r *Redactor) addExact(value string) {
	if len(value) < MinBytes || r.known[value] {
		return
	}
	if r.known == nil {
		r.known, r.byPrefix = map[string]bool{}, map[string][]string{}
	}
	r.known[value] = true
	r.byPrefix[value[:MinBytes]] = append(r.byPrefix[value[:MinBytes]], value)
}

// Text returns text with Marker in place of every secret.
func (r *Redactor) Text(text string) string {
	spans := shapes(text)
	for i := 0; len(r.known) > 0 && i+MinBytes <= len(text); i++ {
		for _, value := range r.byPrefix[text[i:i+MinBytes]] {
			if strings.HasPrefix(text[i:], value) {
				spans = append(spans, span{i, i + len(value)})
			}
		}
	}
	if len(spans) == 0 {
		return text
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	var out strings.Builder
	done := 0
	for i, s := range spans {
		if i == 0 || s.from > done {
			out.WriteString(text[done:s.from])
			out.WriteString(Marker)
		}
		done = max(done, s.to)
	}
	out.WriteString(text[done:])
	return out.String()
}

// JSON returns the indented encoding of v with secrets removed from its strings. Unlike Text on the encoding, the
// result is always valid JSON.
func (r *Redactor) JSON(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(strings.NewReader(string(data)))
	decoder.UseNumber()
	var tree any
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	return json.MarshalIndent(r.walk("", tree), "", "  ")
}

func (r *Redactor) walk(key string, v any) any {
	switch v := v.(type) {
	case string:
		if v != "" && SecretName(key) {
			return Marker
		}
		return r.Text(v)
	case []any:
		for i := range v {
			v[i] = r.walk(key, v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = r.walk(k, v[k])
		}
	}
	return v
}
