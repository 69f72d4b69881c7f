// Package guest decides how the apps of one site run on another, beside the host's own apps.
//
// A guest's namespace shop becomes shop--SITE, and what refers to that namespace follows. Whatever a site has only once,
// such as a port of the nodes, cannot be renamed: Conflicts names it. The package is pure, so that the hub checks exactly
// what the host will apply.
package guest

import (
	"encoding/base64"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Label marks the objects outside namespaces that a host has created for a guest. Its value is the guest's name.
const Label = "fleet.atoll.dev/guest"

// maxTag leaves 37 characters for a namespace's own name.
const maxTag = 24

// Suffix is what the names of a guest's namespaces end with.
func Suffix(site string) string {
	if len(site) > maxTag || strings.Contains(site, ".") || strings.Contains(site, "--") {
		hash := wire.DigestOf([]byte(site)).Hex()[:6]
		site = strings.NewReplacer(".", "", "--", "").Replace(site)
		site = site[:min(len(site), maxTag-len(hash))] + hash
	}
	return "--" + site
}

// DefaultHost is the host name for a guest's Ingress rules that have none, and would otherwise take the host's requests.
func DefaultHost(site string) string { return site + ".internal" }

// IngressNamespace holds the CA of a site's ingress controller.
const IngressNamespace = "atoll-ingress"

// System reports whether a namespace belongs to Kubernetes or to atoll itself.
func System(namespace string) bool {
	return strings.HasPrefix(namespace, "kube-") || namespace == IngressNamespace
}

// Map renames the objects of one guest. A nil Map stands for the site's own apps and renames nothing.
type Map struct {
	Site string
	// Hosts renames host names; the key "" stands for Ingress rules without one.
	Hosts map[string]string
	// Names holds the guest's namespaces and, as NAME.NAMESPACE, its Services. Only these are recognised in free text.
	Names map[string]bool
}

// Learn adds the namespace of an object, and its name if it is a Service.
func (m *Map) Learn(o wire.Manifest) {
	u := unstructured.Unstructured{Object: o}
	namespace := u.GetNamespace()
	switch {
	case u.GetKind() == "Namespace":
		namespace = u.GetName()
	case namespace == "":
		namespace = "default"
	}
	if System(namespace) {
		return
	}
	m.Add([]string{namespace})
	if u.GetAPIVersion() == "v1" && u.GetKind() == "Service" {
		m.Names[u.GetName()+"."+namespace] = true
	}
}

// Add adds to Names.
func (m *Map) Add(names []string) {
	if m == nil {
		return
	}
	if m.Names == nil {
		m.Names = map[string]bool{}
	}
	for _, name := range names {
		m.Names[name] = true
	}
}

// Mark gives an object the guest's Label.
func (m *Map) Mark(o *unstructured.Unstructured) {
	labels := map[string]string{Label: m.Site}
	maps.Copy(labels, o.GetLabels())
	o.SetLabels(labels)
}

// Namespace returns a namespace's name on the host. Renaming twice changes nothing more.
func (m *Map) Namespace(name string) string {
	if m == nil || name == "" || System(name) || m.Has(name) {
		return name
	}
	return name + Suffix(m.Site)
}

// Has reports whether a namespace of the host is one of the guest's.
func (m *Map) Has(namespace string) bool { return strings.HasSuffix(namespace, Suffix(m.Site)) }

// Moves reports whether a guest brings an object along. What configures the site itself stays behind.
func Moves(o wire.Manifest) bool {
	u := unstructured.Unstructured{Object: o}
	switch group := u.GroupVersionKind().Group; {
	case System(u.GetNamespace()), u.GetKind() == "Namespace" && System(u.GetName()):
		return false
	case group == "admissionregistration.k8s.io": // a team's policy concerns only the team's namespaces
		return strings.HasPrefix(u.GetKind(), "ValidatingAdmissionPolicy") && strings.HasPrefix(u.GetName(), team.PolicyName(""))
	case group == "atoll.dev", group == "apiregistration.k8s.io":
		return false
	case group == "":
		return u.GetKind() != "PersistentVolume" && u.GetKind() != "Node"
	}
	return true
}

// Object changes an object, in place, into the one that the host applies.
func (m *Map) Object(o wire.Manifest) {
	u := unstructured.Unstructured{Object: o}
	if m == nil || u.GetKind() == "CustomResourceDefinition" {
		return
	}
	name, namespace := u.GetName(), u.GetNamespace()
	rewrite(o, m.text)
	switch u.GetKind() {
	case "Namespace":
		name = m.Namespace(name)
	case "ClusterRoleBinding": // the host's binding of that name has other subjects
		name = strings.TrimSuffix(name, Suffix(m.Site)) + Suffix(m.Site)
	}
	u.SetName(name)
	u.SetNamespace(m.Namespace(namespace))
	if m.Hosts[""] != "" {
		dropDefaultBackend(&u)
	}
	renameHosts(&u, m.Hosts)
}

// Home undoes Object, for an object that was made on the host and goes elsewhere.
func (m *Map) Home(o wire.Manifest) {
	if m == nil {
		return
	}
	suffix := regexp.MustCompile(regexp.QuoteMeta(Suffix(m.Site)) + `([^a-z0-9-]|$)`)
	rewrite(o, func(_, text string) string { return suffix.ReplaceAllString(text, "$1") })
	back := map[string]string{}
	for old, renamed := range m.Hosts {
		back[renamed] = old
	}
	renameHosts(&unstructured.Unstructured{Object: o}, back)
}

var dnsName = regexp.MustCompile(`[A-Za-z0-9-]*(\.[A-Za-z0-9-]+)+`)

// text rewrites one string. key is the field that holds the string.
func (m *Map) text(key, text string) string {
	if (key == "namespace" || key == "kubernetes.io/metadata.name") && m.Names[text] && !strings.Contains(text, ".") {
		return m.Namespace(text)
	}
	return dnsName.ReplaceAllStringFunc(text, func(name string) string {
		labels := strings.Split(name, ".")
		i := slices.Index(labels, "svc") - 1
		if i < 0 {
			i = len(labels) - 1
			if !m.Names[labels[i-1]+"."+labels[i]] {
				return name
			}
		}
		if i == 0 || !m.Names[labels[i]] || (labels[i-1] == "kubernetes" && labels[i] == "default") {
			return name
		}
		labels[i] = m.Namespace(labels[i])
		return strings.Join(labels, ".")
	})
}

// rewrite replaces every string of an object, those in a Secret's data included.
func rewrite(o wire.Manifest, change func(key, text string) string) {
	data, isSecret := o["data"].(map[string]any)
	isSecret = isSecret && o["kind"] == "Secret"
	for key, value := range o {
		if key != "data" || !isSecret {
			o[key] = walk(key, value, change)
		}
	}
	if !isSecret {
		return
	}
	for key, value := range data {
		encoded, _ := value.(string)
		if plain, err := base64.StdEncoding.DecodeString(encoded); err == nil && len(plain) > 0 && utf8.Valid(plain) {
			data[key] = base64.StdEncoding.EncodeToString([]byte(change(key, string(plain))))
		}
	}
}

func walk(key string, node any, change func(key, text string) string) any {
	switch n := node.(type) {
	case string:
		return change(key, n)
	case []any:
		for i := range n {
			n[i] = walk(key, n[i], change)
		}
	case map[string]any:
		selected, _ := n["key"].(string)
		for field, value := range n {
			if field == "values" && selected != "" { // a selector's expression
				n[field] = walk(selected, value, change)
			} else {
				n[field] = walk(field, value, change)
			}
		}
	}
	return node
}
