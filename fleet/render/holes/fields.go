package holes

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// field says how much of a value decides the verdict on it.
type field int

const (
	exact    field = iota // all of it
	name                  // the rules for names and labels
	freeText              // nothing
)

var (
	labelMaps = []string{"labels", "matchLabels", "selector", "nodeSelector", "hosts"}
	nameKeys  = []string{"name", "namespace", "host", "hostname", "secretName", "serviceName", "claimName"}
)

// fieldAt answers exact for every field that it does not know.
func fieldAt(object wire.Manifest, path []string, kinds *schema.Kinds) field {
	id, apiVersion := manifest.IDOf(object), manifest.Text(object, "apiVersion")
	back := func(n int) string { // the key that is n steps above the last one
		if n >= len(path) {
			return ""
		}
		return path[len(path)-1-n]
	}
	builtin := !strings.Contains(id.Group, ".") || strings.HasSuffix(id.Group, ".k8s.io")
	switch {
	case strings.HasSuffix(id.Group, "atoll.dev"), id.Kind == "ConfigMap" && id.Namespace == "kube-system":
		return exact // the push has checks of its own for these
	case !builtin && path[0] != "metadata":
		if kinds.IsFreeText(apiVersion, id.Kind, path) {
			return freeText
		}
		return exact
	case back(1) == "annotations":
		if strings.Contains(back(0), "atoll.dev/") || strings.Contains(back(0), "kubernetes.io/") {
			return exact
		}
		return freeText
	case id.Kind == "ConfigMap" && path[0] == "data",
		id.Kind == "Secret" && path[0] == "stringData" && slices.Contains([]string{"", "Opaque"}, manifest.Text(object, "type")),
		back(2) == "env" && back(0) == "value", back(1) == "args", back(1) == "command":
		return freeText
	case slices.Contains(labelMaps, back(1)), slices.Contains(nameKeys, back(0)):
		return name
	}
	return exact
}
