// Package holes finds the strings of an object that name variables, and sorts sites into classes by what their values
// make of those strings.
//
// An API server gives the same verdict for all sites of a class, so the push checks an object once for each class. Ten
// thousand shop names in a ConfigMap are one class, in a label a few, and in a field with other rules ten thousand.
package holes

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// Hole is a string that names a variable.
type Hole struct {
	Path []string
	Text string
}

// Find returns the holes of an object, in the order of its keys.
func Find(object wire.Manifest) (all []Hole) {
	if wire.Untouched(object) || !manifest.HasHoles(object) {
		return nil
	}
	eachString(object, nil, func(path []string, text string) {
		if strings.Contains(strings.ReplaceAll(text, "$${", ""), "${") {
			all = append(all, Hole{slices.Clone(path), text})
		}
	})
	return all
}

func eachString(node any, path []string, visit func(path []string, text string)) {
	switch x := node.(type) {
	case wire.Manifest:
		for _, key := range slices.Sorted(maps.Keys(x)) {
			eachString(x[key], append(path, key), visit)
		}
	case []any:
		for i, item := range x {
			eachString(item, append(path, strconv.Itoa(i)), visit)
		}
	case string:
		visit(path, x)
	}
}

// Names remembers the classes of names, which the apps of a site mostly share.
type Names map[string]string

// class has one letter for each rule by which Kubernetes judges a name or a label.
func (n Names) class(text string) string {
	if class, known := n[text]; known {
		return class
	}
	_, notAnAddress := netip.ParseAddr(text)
	var class strings.Builder
	for _, holds := range []bool{
		len(validation.IsValidLabelValue(text)) == 0, len(validation.IsDNS1123Subdomain(text)) == 0,
		len(validation.IsDNS1123Label(text)) == 0, len(validation.IsDNS1035Label(text)) == 0,
		len(validation.IsValidPortName(text)) == 0, len(validation.IsWildcardDNS1123Subdomain(text)) == 0,
		len(validation.IsEnvVarName(text)) == 0, strings.ContainsAny(text, "/%="),
		notAnAddress == nil, text == "", len(text) <= 52, // the longest name of a CronJob
	} {
		class.WriteString(strconv.FormatBool(holds)[:1])
	}
	n[text] = class.String()
	return n[text]
}

// Set has the holes of one or more objects.
type Set struct {
	slots []slot
	// literals are the objects' other strings. A value that equals one may be what a selector or a reference asks for.
	literals map[string]bool
}

type slot struct {
	text  string
	field field
}

// Add adds the holes of an object, and reports whether the object has any.
func (s *Set) Add(object wire.Manifest, kinds *schema.Kinds) bool {
	found := Find(object)
	if len(found) == 0 {
		return false
	}
	for _, h := range found {
		if next := (slot{h.Text, fieldAt(object, h.Path, kinds)}); !slices.Contains(s.slots, next) {
			s.slots = append(s.slots, next)
		}
	}
	if s.literals == nil {
		s.literals = map[string]bool{}
	}
	eachString(object, nil, func(_ []string, text string) { s.literals[text] = true })
	return true
}

// longValue is the size above which a value could take an object over a limit.
const longValue = 1024

// Class returns a text that is equal for values with which the objects get the same verdict.
func (s *Set) Class(values manifest.Values, names Names) string {
	long := false
	for _, value := range values {
		text, _ := value.(string)
		long = long || len(text) > longValue
	}
	var class strings.Builder
	for _, slot := range s.slots {
		if slot.field == freeText && !long {
			continue
		}
		value := fill(slot.text, values)
		if text, isText := value.(string); isText && slot.field == name && !s.literals[text] {
			class.WriteString(names.class(text))
		} else {
			fmt.Fprintf(&class, "%#v", value)
		}
		class.WriteByte(' ')
	}
	return class.String()
}

func fill(node any, values manifest.Values) any {
	text, isText := node.(string)
	if !isText {
		return node
	}
	value, _ := wire.Fill(text, values) // the checks report a name that has no value
	return value
}

// Changed has one letter for each of some holes: c if the two objects differ there once they are filled in.
func Changed(at []Hole, before, after wire.Manifest, old, now manifest.Values) string {
	letters := make([]byte, len(at))
	for i, h := range at {
		letters[i] = '='
		a, b := fill(dryrun.At(before, h.Path), old), fill(dryrun.At(after, h.Path), now)
		if fmt.Sprint(a) != fmt.Sprint(b) {
			letters[i] = 'c'
		}
	}
	return string(letters)
}
