package schema

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/atollhq/atoll/internal/prose"
	quantities "github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/pkg/config"
)

// Problem is one thing that is wrong with an object.
type Problem struct {
	Path []string // keys, and indexes of lists as decimal numbers
	Text string
	Try  string
}

// Key is the path as people write it: spec.containers[0].image.
func (p Problem) Key() string {
	var b strings.Builder
	for _, part := range p.Path {
		switch _, err := strconv.Atoi(part); {
		case err == nil:
			b.WriteString("[" + part + "]")
		case b.Len() > 0:
			b.WriteString("." + part)
		default:
			b.WriteString(part)
		}
	}
	return b.String()
}

// maxProblems of one object; more tell nobody more.
const maxProblems = 50

// Check compares an object with its kind. Numbers may be int64, uint64, float64 or json.Number.
func (k *Kinds) Check(object map[string]any) []Problem {
	apiVersion, _ := object["apiVersion"].(string)
	name, _ := object["kind"].(string)
	kind := k.Lookup(apiVersion, name)
	if kind == nil {
		return []Problem{k.unknown(apiVersion, name)}
	}
	c := checker{kinds: k}
	c.value(object, kind.Schema)
	c.path = nil
	c.metadata(object)
	return c.problems
}

func (k *Kinds) unknown(apiVersion, kind string) Problem {
	if versions := k.Names("-", kind); len(versions) > 0 {
		return Problem{[]string{"apiVersion"}, fmt.Sprintf("Kubernetes %s has no kind %s in %s", k.Version, kind, apiVersion), "use apiVersion " + strings.Join(versions, " or ")}
	}
	try := TryDefinition
	if near := config.Nearest(kind, k.Names(apiVersion, "")); near != "" {
		try = "did you mean " + near + "?"
	}
	return Problem{[]string{"kind"}, fmt.Sprintf("Kubernetes %s has no kind %s in %s", k.Version, kind, apiVersion), try}
}

type checker struct {
	kinds    *Kinds
	path     []string
	problems []Problem
}

func (c *checker) add(try, format string, args ...any) {
	if len(c.problems) < maxProblems {
		c.problems = append(c.problems, Problem{slices.Clone(c.path), fmt.Sprintf(format, args...), try})
	}
}

func (c *checker) down(key string, check func()) {
	c.path = append(c.path, key)
	check()
	c.path = c.path[:len(c.path)-1]
}

func (c *checker) value(v any, s *Schema) {
	name := ""
	for i := 0; s != nil && s.Ref != "" && i < 10; i++ {
		name = s.Ref
		s = c.kinds.Types[s.Ref]
	}
	if s == nil || v == nil {
		return // null is as good as absent, nearly everywhere
	}
	switch {
	case name == quantity:
		c.quantity(v)
		return
	case s.IntOrText || s.Format == "int-or-string":
		if _, ok := v.(string); !ok && !isInt(v) {
			c.add("write a number, or text in quotes", "is %s, must be a whole number or text", describe(v))
		}
		return
	}
	if len(s.Enum) > 0 && !slices.ContainsFunc(s.Enum, func(e any) bool { return fmt.Sprint(e) == fmt.Sprint(v) }) {
		c.enum(v, s)
		return
	}
	switch s.Type {
	case "object":
		c.object(v, s)
	case "array":
		c.array(v, s)
	case "string":
		c.text(v, s)
	case "integer":
		if !isInt(v) {
			c.add(numberHint(v), "is %s, must be a whole number", describe(v))
			return
		}
		c.bounds(v, s)
	case "number":
		if _, ok := number(v); !ok {
			c.add(numberHint(v), "is %s, must be a number", describe(v))
			return
		}
		c.bounds(v, s)
	case "boolean":
		if _, ok := v.(bool); !ok {
			c.add("write true or false, without quotes", "is %s, must be true or false", describe(v))
		}
	}
}

func (c *checker) enum(v any, s *Schema) {
	var all []string
	for _, e := range s.Enum {
		all = append(all, fmt.Sprint(e))
	}
	try := "use one of " + strings.Join(all, ", ")
	if near := config.Nearest(fmt.Sprint(v), all); near != "" {
		try = "did you mean " + near + "?"
	}
	c.add(try, "is %s, must be one of %s", describe(v), strings.Join(all, ", "))
}

func (c *checker) object(v any, s *Schema) {
	m, ok := v.(map[string]any)
	if !ok {
		c.add("write `key: value` lines below it", "is %s, must be a mapping", describe(v))
		return
	}
	keys := slices.Sorted(maps.Keys(m))
	for _, r := range s.Required {
		p := s.Properties[r]
		// A misspelt key is one mistake, and is reported at its own line.
		misspelt := func(key string) bool { return s.refuses(key) && config.Nearest(key, s.knownKeys()) == r }
		if m[r] == nil && (p == nil || (p.Default == nil && !p.Nullable)) && !slices.ContainsFunc(keys, misspelt) {
			c.down(r, func() { c.add("add it", "is missing") })
		}
	}
	for _, key := range keys {
		c.down(key, func() { c.property(key, m[key], s) })
	}
}

// refuses reports whether an object of this schema may not have the key.
func (s *Schema) refuses(key string) bool {
	if s.Properties[key] != nil || s.Open || s.Embedded {
		return false
	}
	if s.Additional != nil {
		return s.Additional.Schema == nil && !s.Additional.Allowed
	}
	return len(s.Properties) > 0 // a type such as RawExtension says nothing about its content
}

func (s *Schema) knownKeys() []string { return slices.Sorted(maps.Keys(s.Properties)) }

func (c *checker) property(key string, v any, s *Schema) {
	if p := s.Properties[key]; p != nil {
		c.value(v, p)
		return
	}
	switch {
	case s.Additional != nil && s.Additional.Schema != nil:
		c.value(v, s.Additional.Schema)
	case s.refuses(key):
		known := s.knownKeys()
		try := "take it away; known are " + some(known)
		if near := config.Nearest(key, known); near != "" {
			try = trySpelling(near)
		}
		c.add(try, noSuchKey)
	}
}

func some(names []string) string {
	const most = 12
	if len(names) > most {
		return strings.Join(names[:most], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}

func (c *checker) array(v any, s *Schema) {
	list, ok := v.([]any)
	if !ok {
		c.add("write `- item` lines below it", "is %s, must be a list", describe(v))
		return
	}
	c.length(len(list), "item", s.MinItems, s.MaxItems)
	for i, item := range list {
		c.down(strconv.Itoa(i), func() { c.value(item, s.Items) })
	}
	if len(s.Keys) > 0 {
		c.twice(list, s)
	}
}

// twice finds items that say the same of what tells them apart. API servers take such an object when it is created, but not when it is applied, as
// sites do it.
func (c *checker) twice(list []any, s *Schema) {
	items := c.resolve(s.Items)
	first := map[string]int{}
	for i, item := range list {
		m, ok := item.(map[string]any)
		if !ok || m[s.Keys[0]] == nil {
			continue // said already
		}
		var id []string
		for _, key := range s.Keys {
			v := m[key]
			if p := items.Properties[key]; v == nil && p != nil {
				v = p.Default
			}
			id = append(id, fmt.Sprintf("%s %v", key, v))
		}
		name := strings.Join(id, ", ")
		if before, known := first[name]; known {
			c.path = append(c.path, strconv.Itoa(i), s.Keys[0])
			c.add(tryDuplicate, "item %d of the list has the same %s", before, name)
			c.path = c.path[:len(c.path)-2]
			continue
		}
		first[name] = i
	}
}

func (c *checker) resolve(s *Schema) *Schema {
	for i := 0; s != nil && s.Ref != "" && i < 10; i++ {
		s = c.kinds.Types[s.Ref]
	}
	if s == nil {
		return &Schema{}
	}
	return s
}

func (c *checker) text(v any, s *Schema) {
	t, ok := v.(string)
	if !ok {
		c.add(textHint(v), "is %s, must be text", describe(v))
		return
	}
	c.length(utf8.RuneCountInString(t), "character", s.MinLength, s.MaxLength)
	if s.Pattern != "" {
		if p, err := regexp.Compile(s.Pattern); err == nil && !p.MatchString(t) {
			c.add(tryPattern, "is %s"+mismatchMark+"%s", describe(v), s.Pattern)
		}
	}
}

func (c *checker) length(n int, unit string, least, most *int) {
	switch {
	case least != nil && n < *least:
		c.add("add "+prose.Count(*least-n, unit), "has %s, and needs at least %d", prose.Count(n, unit), *least)
	case most != nil && n > *most:
		c.add("remove "+prose.Count(n-*most, unit), "has %s, and at most %d %s allowed",
			prose.Count(n, unit), *most, prose.Pick(*most, "is", "are"))
	}
}

// describeRange leaves out a limit that only the size of a number sets.
func describeRange(lowest, highest float64) string {
	from, to := strconv.FormatFloat(lowest, 'f', -1, 64), strconv.FormatFloat(highest, 'f', -1, 64)
	switch noLowest, noHighest := lowest <= math.MinInt64, highest >= math.MaxInt64; {
	case noHighest && !noLowest:
		return "of at least " + from
	case noLowest && !noHighest:
		return "of at most " + to
	}
	return "from " + from + " to " + to
}

func (c *checker) bounds(v any, s *Schema) {
	n, _ := number(v)
	lowest, highest := math.Inf(-1), math.Inf(1)
	switch {
	case s.Format == "int32":
		lowest, highest = math.MinInt32, math.MaxInt32
	case s.Type == "integer":
		lowest, highest = math.MinInt64, math.MaxInt64
	}
	if s.Minimum != nil {
		lowest = max(lowest, *s.Minimum)
	}
	if s.Maximum != nil {
		highest = min(highest, *s.Maximum)
	}
	if n < lowest || n > highest {
		c.add("write a number "+describeRange(lowest, highest), "is %v, out of bounds", v)
	}
}

func (c *checker) quantity(v any) {
	text, ok := v.(string)
	if !ok {
		if _, ok := number(v); !ok {
			c.add("write it as 500m, 2 or 128Mi", "is %s, must be a quantity", describe(v))
		}
		return
	}
	if _, err := quantities.Parse(text); err != nil {
		c.add("write it as 500m, 2 or 128Mi", "%q is no quantity", text)
	}
}

func number(v any) (float64, bool) {
	switch n := v.(type) {
	case int64:
		return float64(n), true
	case int:
		return float64(n), true
	case uint64:
		return float64(n), true
	case float64:
		return n, true
	case json.Number:
		f, err := n.Float64()
		return f, err == nil
	}
	return 0, false
}

func isInt(v any) bool {
	n, ok := number(v)
	return ok && n == math.Trunc(n)
}

func describe(v any) string {
	switch x := v.(type) {
	case string:
		if len(x) > 60 {
			x = x[:60] + "..."
		}
		return strconv.Quote(x)
	case map[string]any:
		return "a mapping"
	case []any:
		return "a list"
	case nil:
		return "nothing"
	}
	return fmt.Sprint(v)
}

func numberHint(v any) string {
	if s, ok := v.(string); ok {
		if _, err := strconv.ParseFloat(s, 64); err == nil {
			return "take the quotes away"
		}
	}
	return "write a number, or the ${name} of a variable of type int"
}

func textHint(v any) string {
	if _, ok := number(v); ok {
		return "put it in quotes"
	}
	if _, ok := v.(bool); ok {
		return "put it in quotes"
	}
	return "write text"
}
