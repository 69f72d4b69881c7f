// Package series parses and matches PromQL series selectors, such as sales_total{result!="ok"}.
//
// Prometheus's own parser would link its query engine's types and storage interfaces for this one production.
package series

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

const maxSelectorBytes = 500

// Selector chooses the series of one metric.
type Selector struct {
	Name     string
	Matchers []Matcher
}

// Matcher is a condition on one label. As in PromQL, a missing label has the empty value.
type Matcher struct {
	Label, Value string
	negated      bool
	pattern      *regexp.Regexp // nil compares with Value
}

// Matches reports whether a value of the label meets the condition.
func (m Matcher) Matches(value string) bool {
	if m.pattern != nil {
		return m.pattern.MatchString(value) != m.negated
	}
	return (value == m.Value) != m.negated
}

// patternSyntax is what only a regular expression is likely to have. A single dot is common in plain values.
var patternSyntax = regexp.MustCompile(`\.[.*+]|\||\\d|\[.-.\]`)

// MeantAsPattern reports whether the matcher compares with a value that looks like a regular expression.
func (m Matcher) MeantAsPattern() bool { return m.pattern == nil && patternSyntax.MatchString(m.Value) }

var (
	selectorSyntax = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][a-zA-Z0-9_:]*)\s*(?:\{(.*)\})?\s*$`)
	matcherSyntax  = regexp.MustCompile(`^\s*([a-zA-Z_][a-zA-Z0-9_]*)\s*(=~|!~|!=|=)\s*` +
		`("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`" + `)\s*(?:,|$)`)
)

// Parse reads a metric name with optional label matchers.
func Parse(text string) (Selector, error) {
	if len(text) > maxSelectorBytes {
		return Selector{}, fmt.Errorf("is longer than %d bytes", maxSelectorBytes)
	}
	parts := selectorSyntax.FindStringSubmatch(text)
	if parts == nil {
		return Selector{}, errors.New("is not a metric name with optional label matchers")
	}
	s := Selector{Name: parts[1]}
	for rest := parts[2]; strings.TrimSpace(rest) != ""; {
		found := matcherSyntax.FindStringSubmatch(rest)
		if found == nil {
			return Selector{}, fmt.Errorf("has no label matcher at %s", strings.TrimSpace(rest))
		}
		m, err := newMatcher(found[1], found[2], found[3])
		if err != nil {
			return Selector{}, fmt.Errorf("has an invalid value for the label %s: %w", found[1], err)
		}
		s.Matchers, rest = append(s.Matchers, m), rest[len(found[0]):]
	}
	return s, nil
}

func newMatcher(label, operator, quoted string) (m Matcher, err error) {
	m = Matcher{Label: label, negated: operator[0] == '!'}
	if m.Value, err = unquote(quoted); err != nil || !strings.HasSuffix(operator, "~") {
		return m, err
	}
	if _, err := regexp.Compile(m.Value); err != nil { // by itself, because "a)(b" would compile between the anchors
		return m, err
	}
	m.pattern, err = regexp.Compile("^(?s:" + m.Value + ")$")
	return m, err
}

// unquote also reads strings in single quotes, which strconv.Unquote takes for one character.
func unquote(quoted string) (string, error) {
	if quoted[0] != '\'' {
		return strconv.Unquote(quoted)
	}
	var value strings.Builder
	for rest := quoted[1 : len(quoted)-1]; rest != ""; {
		r, _, tail, err := strconv.UnquoteChar(rest, '\'')
		if err != nil {
			return "", err
		}
		value.WriteRune(r)
		rest = tail
	}
	return value.String(), nil
}
