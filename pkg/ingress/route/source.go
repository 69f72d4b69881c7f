package route

import (
	"strings"

	"github.com/atollhq/atoll/internal/contract/traffic"
)

// maxLabelBytes bounds what a long expression or many backends add to each series.
const maxLabelBytes = 200

// RuleName returns the Name of an object's rules. More words may be appended, after a space.
func RuleName(kind, namespace, name string) string { return kind + " " + namespace + "/" + name }

// Route returns what the rule's requests are counted under. It reverses RuleName: fields for the object would make
// the stored table unreadable for an earlier release.
func (r Rule) Route() traffic.Route {
	kind, rest, _ := strings.Cut(r.Name, " ")
	object, _, _ := strings.Cut(rest, " ")
	namespace, name, ok := strings.Cut(object, "/")
	if !ok {
		return traffic.Route{}
	}
	var backends []string
	for _, b := range r.Backends {
		backends = append(backends, strings.TrimPrefix(b.Name, namespace+"/"))
	}
	path := strings.TrimPrefix(r.Match.Path.Value, "(?i)") // which the Ingress's author has not written
	return traffic.Route{Kind: kind, Namespace: namespace, Name: name, Path: clip(path), Backend: clip(strings.Join(backends, ","))}
}

func clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxLabelBytes)], "") }
