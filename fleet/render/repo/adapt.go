package repo

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// Adaptation holds the keys of app.yaml that fit a third party's files into the fleet without editing those files.
type Adaptation struct {
	Patches []Patch
	// APIVersions name APIs that sites have although the repository does not define them, as group/version or
	// group/version/Kind.
	APIVersions     []string
	NamespaceLabels map[string]string
	Substitution    wire.Substitution
	// KeepPods is restartOnConfigChange: false.
	KeepPods bool
	Allow    Allowances
	// RunHooks makes hooks of the objects that are annotated as hooks of Argo CD or Helm, in any engine.
	RunHooks bool
}

// Patch is one patch with the place where it was written.
type Patch struct {
	wire.ObjectPatch
	File string
	Line int
}

// Allowances are patterns, as for path.Match, of what the checks let pass: Kind/name for objects, and paths for files, from
// the directory of app.yaml or, with a leading slash, from the repository's root.
type Allowances struct {
	ClearText []string
	Schema    []string
}

func (l *loader) readAdaptation(a *App, fields map[string]value) {
	a.Patches = l.readPatches(a, fields)
	for _, item := range fields["apiVersions"].list() {
		a.APIVersions = append(a.APIVersions, readAPIVersion(item))
	}
	if f, ok := fields["namespaceLabels"]; ok {
		a.NamespaceLabels = readLabels(f)
	}
	if f, ok := fields["substitute"]; ok {
		a.Substitution = readSubstitution(f)
	} else if a.Chart != nil { // nobody wrote that chart for atoll
		a.Substitution = wire.SubstituteVariables
	}
	if f, ok := fields["restartOnConfigChange"]; ok && !f.null() {
		a.KeepPods = !f.boolean()
	}
	if f, ok := fields["runHooks"]; ok && !f.null() {
		a.RunHooks = f.boolean()
	}
	allow := fields["allow"].fields("clearText", "schema")
	a.Allow = Allowances{ClearText: readPatterns(allow["clearText"]), Schema: readPatterns(allow["schema"])}
}

var apiVersionForm = regexp.MustCompile(`^[a-z0-9.-]+(/[a-z0-9]+)?(/[A-Z][A-Za-z0-9]*)?$`)

func readAPIVersion(v value) string {
	text := v.text()
	if !apiVersionForm.MatchString(text) {
		v.finding(fmt.Sprintf("%q is not an API version", text),
			"write group/version or group/version/Kind, as monitoring.coreos.com/v1/ServiceMonitor")
	}
	return text
}

func readLabels(v value) map[string]string {
	labels := map[string]string{}
	each(v.fields(), func(name string, f value) {
		labels[name] = f.text()
		if wrong := append(validation.IsQualifiedName(name), validation.IsValidLabelValue(labels[name])...); len(wrong) > 0 {
			f.finding("is not a valid label: "+wrong[0], "write it as pod-security.kubernetes.io/enforce: privileged")
		}
	})
	return labels
}

func readSubstitution(v value) wire.Substitution {
	switch v.node.Value {
	case "auto", "true":
		return wire.SubstituteAuto
	case "variables":
		return wire.SubstituteVariables
	case "off", "false":
		return wire.SubstituteOff
	}
	v.finding(fmt.Sprintf("there is no mode %q", v.node.Value), "use auto, variables or off")
	return wire.SubstituteAuto
}

func readPatterns(v value) []string {
	var patterns []string
	for _, item := range v.list() {
		pattern := item.text()
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			item.finding(fmt.Sprintf("%q is not a pattern", pattern), "write Kind/name or a file's path; * stands for any text")
		}
		patterns = append(patterns, pattern)
	}
	return patterns
}

// readPatches reads entries in the form of a kustomization's patches. A file with several documents is several patches.
func (l *loader) readPatches(a *App, fields map[string]value) []Patch {
	var all []Patch
	for _, item := range fields["patches"].list() {
		keys := item.fields("patch", "path", "target")
		file, docs := l.patchDocuments(a, item, keys)
		target := readPatchTarget(keys["target"])
		for _, d := range docs {
			if d.Root == nil || d.Root.Tag == "!!null" {
				continue
			}
			textfile.QuoteText(d.Root)
			p := Patch{ObjectPatch: wire.ObjectPatch{Patch: yamlText(d.Root), Target: target}, File: file, Line: d.Root.Line}
			if file == a.File {
				p.Line = item.node.Line
			}
			all = append(all, p)
		}
	}
	return all
}

func (l *loader) patchDocuments(a *App, item value, keys map[string]value) (file string, docs []Document) {
	inline, isInline := keys["patch"]
	named, isNamed := keys["path"]
	var findings Findings
	switch {
	case isInline == isNamed:
		item.finding("needs exactly one of patch and path", "write the patch below `patch: |`, or name its file with `path:`")
	case isInline && inline.node.Kind != yaml.ScalarNode:
		return a.File, []Document{{File: a.File, Root: inline.node}}
	case isInline:
		file = a.File
		docs, findings = ParseYAML(file, []byte(inline.text()))
		for i := range findings {
			findings[i].Line += inline.node.Line
		}
	default:
		if file = l.inside(a, named); file == "" {
			break
		}
		data, err := ReadFile(l.files, file)
		if err != nil {
			named.finding(fmt.Sprintf("%s: %v", file, err), "name a file of the repository")
			break
		}
		docs, findings = ParseYAML(file, data)
	}
	l.findings = append(l.findings, findings...)
	return file, docs
}

func readPatchTarget(v value) *wire.PatchTarget {
	if v.null() {
		return nil
	}
	f := v.fields("group", "version", "kind", "namespace", "name", "labelSelector", "annotationSelector")
	return &wire.PatchTarget{
		Group: f["group"].text(), Version: f["version"].text(), Kind: f["kind"].text(),
		Namespace: f["namespace"].text(), Name: f["name"].text(),
		LabelSelector: f["labelSelector"].text(), AnnotationSelector: f["annotationSelector"].text(),
	}
}

// yamlText writes a node again with its quoting, so that Helm and kustomize read it by their own rules.
func yamlText(n *yaml.Node) string {
	var out strings.Builder
	e := yaml.NewEncoder(&out)
	if e.Encode(n) != nil || e.Close() != nil {
		return "" // a node that was parsed can be written; the tool that gets no text says so
	}
	return out.String()
}
