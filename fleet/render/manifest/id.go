package manifest

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// ID names an object among those of a site.
type ID struct{ Group, Kind, Namespace, Name string }

// IDOf returns an object's ID. Missing fields stay empty.
func IDOf(m wire.Manifest) ID {
	apiVersion, _ := m["apiVersion"].(string)
	group, _, grouped := strings.Cut(apiVersion, "/")
	if !grouped {
		group = ""
	}
	namespace, _ := Metadata(m)["namespace"].(string)
	name, _ := Metadata(m)["name"].(string)
	return ID{group, Kind(m), namespace, name}
}

func (i ID) String() string {
	if i.Namespace == "" {
		return i.Kind + " " + i.Name
	}
	return i.Kind + " " + i.Namespace + "/" + i.Name
}

// Kind returns an object's kind.
func Kind(m wire.Manifest) string { s, _ := m["kind"].(string); return s }

// Is reports whether an object is of a kind, in any version.
func Is(m wire.Manifest, group, kind string) bool { return Kind(m) == kind && IDOf(m).Group == group }

// Metadata returns an object's metadata, or nil.
func Metadata(m wire.Manifest) wire.Manifest { meta, _ := m["metadata"].(wire.Manifest); return meta }

// Annotation returns the value of an annotation, or "".
func Annotation(m wire.Manifest, name string) string {
	all, _ := Metadata(m)["annotations"].(wire.Manifest)
	value, _ := all[name].(string)
	return value
}
