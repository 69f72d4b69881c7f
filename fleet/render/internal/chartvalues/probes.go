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
	literals map[string]bool // quoted texts and keys, with which a template may compare a value
	parts    [][2]string     // the function and the text of each hasPrefix, hasSuffix and contains
	numbers  []int64         // sorted
}

var (
	literal    = regexp.MustCompile(`"([^"\n]{1,100})"|([\w./-]+):`)
	partOfText = regexp.MustCompile(`\b(hasPrefix|hasSuffix|contains) "([^"\n]{1,100})"`)
	number     = regexp.MustCompile(`\b[0-9]{1,5}\b`)
)

// NewProbes takes the text of a chart's templates and values.
func NewProbes(source string) *Probes {
	p := &Probes{literals: map[string]bool{}, numbers: []int64{0}}
	for _, m := range literal.FindAllStringSubmatch(source, -1) {
		p.literals[m[1]+m[2]] = true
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

// text keeps what functions such as lower, replace and hasPrefix react to. The probe is otherwise harmless to YAML, so
// that a chart which prints a value without quotes stays on the fast path, where any text is safe.
func (p *Probes) text(value string) string {
	if value == "" || p.literals[value] {
		return value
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
	for _, part := range p.parts {
		switch function, text := part[0], part[1]; {
		case function == "hasPrefix" && strings.HasPrefix(value, text) && len(text) > len(prefix):
			prefix = text
		case function == "hasSuffix" && strings.HasSuffix(value, text) && len(text) > len(suffix):
			suffix = text
		case function == "contains" && strings.Contains(value, text) && !strings.Contains(middle, text):
			middle += text + "x"
		}
	}
	return prefix + middle + suffix
}
