package chartvalues

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Probes replaces a site's value with one that the chart's templates cannot tell from it. Thousands of shop names thus
// need a few trial renderings.
type Probes struct {
	literals map[string]bool // quoted texts and keys in lower case, with which a template may compare a value
	parts    [][2]string     // the function and the text of each search in a value
	numbers  []int64         // sorted
}

var (
	literal    = regexp.MustCompile(`"([^"\n]{1,100})"|([\w./-]+):`)
	partOfText = regexp.MustCompile(`\b(hasPrefix|trimPrefix|hasSuffix|trimSuffix|contains|replace|split|splitList) "([^"\n]{1,100})"`)
	number     = regexp.MustCompile(`\b[0-9]{1,5}\b`)
)

// NewProbes takes the text of a chart's templates and values.
func NewProbes(source string) *Probes {
	p := &Probes{literals: map[string]bool{}, numbers: []int64{0}}
	for _, m := range literal.FindAllStringSubmatch(source, -1) {
		p.literals[strings.ToLower(m[1]+m[2])] = true
	}
	for _, m := range partOfText.FindAllStringSubmatch(source, -1) {
		if part := [2]string{m[1], m[2]}; !slices.Contains(p.parts, part) {
			p.parts = append(p.parts, part)
		}
	}
	for _, text := range number.FindAllString(source, -1) {
		n, _ := strconv.ParseInt(text, 10, 64) // five digits
		p.numbers = append(p.numbers, n)
	}
	slices.Sort(p.numbers)
	p.numbers = slices.Compact(p.numbers)
	return p
}

// For returns the probe for a string, an int64 or a bool.
func (p *Probes) For(value any) any {
	switch x := value.(type) {
	case string:
		return p.text(x)
	case int64:
		// All numbers between two of the chart's own compare alike with those.
		if i, found := slices.BinarySearch(p.numbers, x); !found && x > 0 {
			return p.numbers[i-1] + 1
		}
	}
	return value
}

// These parts of a probe make toYaml and toJson quote or escape it.
const (
	needsQuotes = ": x"
	needsEscape = `"x`
)

// harmless takes those parts out again, for a chart that prints a value into its YAML as it is. Such a chart stays on
// the fast path, where any text is safe.
var harmless = strings.NewReplacer(needsQuotes, "", needsEscape, "")

var (
	digit = regexp.MustCompile(`[0-9]`)
	// notText matches what YAML reads as a number, a date, a boolean or null.
	notText = regexp.MustCompile(`(?i)^([+-]?[0-9.][0-9_.:e+-]*|0x[0-9a-f]+|y|n|yes|no|on|off|true|false|null|~)$`)
	// notPlain matches the other texts that YAML writes in quotes.
	notPlain = regexp.MustCompile(`^[\s!"#%&'*,>@\[\]\x60{|}]|^[?-](\s|$)|:(\s|$)|\s#|\s$`)
)

// text keeps what functions such as lower, replace, hasPrefix, trunc and toYaml react to.
func (p *Probes) text(value string) string {
	if value == "" || p.literals[strings.ToLower(value)] {
		return value
	}
	if notText.MatchString(value) {
		if slices.ContainsFunc(p.parts, func(part [2]string) bool { return digit.MatchString(part[1]) && strings.Contains(value, part[1]) }) {
			return value
		}
		return digit.ReplaceAllString(value, "1")
	}
	prefix, middle, suffix := "", "probe", ""
	if value != strings.ToLower(value) {
		middle += "Q"
	}
	for _, separator := range []string{" ", "-", ".", "_", "/", ","} {
		if strings.Contains(value, separator) {
			middle += separator + "x"
		}
	}
	if notPlain.MatchString(value) {
		middle += needsQuotes
	}
	if strings.ContainsAny(value, `"\`) {
		middle += needsEscape
	}
	for _, part := range p.parts {
		switch function, text := part[0], part[1]; {
		case strings.HasSuffix(function, "Prefix"):
			if strings.HasPrefix(value, text) && len(text) > len(prefix) {
				prefix = text
			}
		case strings.HasSuffix(function, "Suffix"):
			if strings.HasSuffix(value, text) && len(text) > len(suffix) {
				suffix = text
			}
		case strings.Contains(value, text) && !strings.Contains(middle, text):
			middle += text + "x"
		}
	}
	// A probe that is not shorter than the value is cut wherever the value is. Steps of eight keep the probes few.
	missing := (len(value)+7)/8*8 - len(prefix+middle+suffix)
	return prefix + middle + strings.Repeat("x", max(missing, 0)) + suffix
}
