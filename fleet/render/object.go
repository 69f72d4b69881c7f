package render

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/secrets"
)

// SchemaAnnotation with the value "off" lets an object of an unknown kind pass, whose definition sites have from elsewhere.
const SchemaAnnotation = manifest.SchemaAnnotation

// object is one Kubernetes object with the place that it comes from.
type object struct {
	data map[string]any
	file string     // where it was written: a manifest, or a template
	node *yaml.Node // of the object in that file; nil when the file is a template
	text []string   // lines of a template, which has no node
	more []source   // patches, which may have set a key that node does not have

	rendered  string // the YAML that a template gave for it
	unchecked bool   // app.yaml says that its kind is defined elsewhere, or allows what the checks find
	previewed bool   // it may hold placeholders for values that only a site has
	fetched   bool   // its file may be a third party's
	hook      bool   // runHooks has made a hook of it
	prefix    string // the generateName from which named has made its name

	opened  bool // what sops has encrypted in it could be read
	secrets []secrets.Value

	hazards []hazard
}

// source is a file as lines.
type source struct {
	file  string
	lines []string
}

// id names an object among those of a site.
type id = manifest.ID

func (o *object) id() id { return manifest.IDOf(o.data) }

func (o *object) kind() string { s, _ := o.data["kind"].(string); return s }

func (o *object) metadata() map[string]any { m, _ := o.data["metadata"].(map[string]any); return m }

func (o *object) annotation(name string) string { return manifest.Annotation(o.data, name) }

// finding says what is wrong at a place in the object.
func (o *object) finding(at []string, text, try string) repo.Finding {
	file, line := o.place(at)
	f := repo.Finding{File: file, Line: line, Key: schema.Problem{Path: at}.Key(), Text: text, Try: try}
	if o.node == nil || file != o.file {
		f.Text = o.id().String() + ": " + text
	}
	return f
}

// place finds where a key was written. Exact where the object was written as it is; otherwise the line that most likely made it so.
func (o *object) place(at []string) (file string, line int) {
	if o.node == nil {
		return o.file, lineOf(o.text, at)
	}
	line, exact := walkNode(o.node, at)
	if exact {
		return o.file, line
	}
	for _, m := range o.more {
		if n := lineOf(m.lines, at); n > 0 {
			return m.file, n
		}
	}
	return o.file, line
}

// lineOf finds the line that sets the last key of a path; 0 when there is none.
func lineOf(lines, at []string) int {
	for _, key := range slices.Backward(at) {
		if _, err := strconv.Atoi(key); err == nil {
			continue
		}
		for i, line := range lines {
			if trimmed := strings.TrimLeft(line, " -{\"'"); strings.HasPrefix(trimmed, key+":") || strings.HasPrefix(trimmed, key+"\":") {
				return i + 1
			}
		}
		return 0 // a guess at a parent would mislead
	}
	return 0
}

// walkNode follows a path as far as it goes and returns the line that it came to.
func walkNode(n *yaml.Node, at []string) (line int, exact bool) {
	line = n.Line
	for _, key := range at {
		var next *yaml.Node
		switch n.Kind {
		case yaml.MappingNode:
			for i := 0; i+1 < len(n.Content); i += 2 {
				if n.Content[i].Value == key {
					next, line = n.Content[i+1], n.Content[i].Line
				}
			}
		case yaml.SequenceNode:
			if i, err := strconv.Atoi(key); err == nil && i >= 0 && i < len(n.Content) {
				next = n.Content[i]
				line = next.Line
			}
		}
		if next == nil {
			return line, false
		}
		n = next
	}
	return line, true
}

// readObjects reads the objects of one manifest. Lists are taken apart.
func readObjects(files fs.FS, name string) ([]*object, repo.Findings) {
	data, err := repo.ReadFile(files, name)
	if err != nil {
		return nil, repo.Findings{{File: name, Text: err.Error(), Try: "keep manifests in files that can be read"}}
	}
	return parseObjects(name, data)
}

// These remedies fit only the files of an app, so ReadJob replaces them.
const (
	tryObject   = "begin with apiVersion, kind and metadata, or move the file out of the app's path"
	tryTypeMeta = "begin objects with apiVersion, kind and metadata, or move the file out of the app's path"
)

func parseObjects(name string, data []byte) ([]*object, repo.Findings) {
	docs, findings := repo.ParseYAML(name, data)
	var out []*object
	for _, d := range docs {
		if d.Root == nil || d.Root.Kind == yaml.ScalarNode && d.Root.Tag == "!!null" {
			continue
		}
		tree, err := repo.Data(d.Root)
		m, ok := tree.(map[string]any)
		switch {
		case err != nil:
			findings = append(findings, repo.Finding{File: name, Line: d.Root.Line, Text: err.Error(), Try: "write each key once, with plain values"})
		case !ok:
			findings = append(findings, repo.Finding{File: name, Line: d.Root.Line, Text: "is no object of Kubernetes", Try: tryObject})
		default:
			more, bad := oneOrList(&object{data: m, file: name, node: d.Root})
			out, findings = append(out, more...), append(findings, bad...)
		}
	}
	return out, findings
}

func oneOrList(o *object) ([]*object, repo.Findings) {
	var findings repo.Findings
	for _, key := range []string{"apiVersion", "kind"} {
		if s, _ := o.data[key].(string); s == "" {
			findings = append(findings, o.finding([]string{key}, "is missing", tryTypeMeta))
		}
	}
	if len(findings) > 0 {
		return nil, findings
	}
	if !strings.HasSuffix(o.kind(), "List") {
		return []*object{o}, nil
	}
	items, ok := o.data["items"].([]any)
	if !ok {
		return []*object{o}, nil
	}
	if secrets.IsEncrypted(o.data) {
		return nil, repo.Findings{o.finding([]string{"kind"}, "sops has encrypted this List as a whole, so its items cannot be decrypted",
			"write one object in each document, with --- between them, and encrypt that file")}
	}
	var out []*object
	nodes := child(o.node, "items")
	for i, item := range items {
		m, ok := item.(map[string]any)
		if !ok || nodes == nil || i >= len(nodes.Content) {
			findings = append(findings, o.finding([]string{"items", strconv.Itoa(i)}, "is no object", "write objects with apiVersion, kind and metadata"))
			continue
		}
		out = append(out, &object{data: m, file: o.file, node: nodes.Content[i]})
	}
	return out, findings
}

func child(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// order is the order in which kinds are applied: what others need comes first. Kinds that are not listed come between the groups, before
// what watches or admits others.
func order(kind string) int {
	first := []string{
		"Namespace", "CustomResourceDefinition", "PriorityClass", "StorageClass", "IngressClass", "RuntimeClass", "ResourceQuota", "LimitRange",
		"ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "Secret", "ConfigMap", "PersistentVolume", "PersistentVolumeClaim",
		"NetworkPolicy", "Service", "PodDisruptionBudget", "DaemonSet", "StatefulSet", "Deployment", "ReplicaSet", "Pod", "Job", "CronJob", "HorizontalPodAutoscaler", "Ingress",
	}
	last := []string{"APIService", "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}
	if i := slices.Index(first, kind); i >= 0 {
		return i
	}
	if i := slices.Index(last, kind); i >= 0 {
		return 1000 + i
	}
	return 500
}

func sortObjects(all []*object) {
	slices.SortStableFunc(all, func(a, b *object) int {
		x, y := a.id(), b.id()
		return cmp.Or(order(x.Kind)-order(y.Kind), cmp.Compare(x.Group, y.Group), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
	})
}

// manifests lists the files of a folder that raw manifests can be in, without those below the folders to skip.
func manifests(files fs.FS, dir string, skip ...string) ([]string, error) {
	var all []string
	err := fs.WalkDir(files, dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if base := path.Base(name); name != dir && strings.HasPrefix(base, ".") {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if e.IsDir() && name != dir && slices.Contains(skip, name) {
			return fs.SkipDir
		}
		if slices.Contains(skip, name) && !e.IsDir() {
			return nil
		}
		if ext := strings.ToLower(path.Ext(name)); !e.IsDir() && (ext == ".yaml" || ext == ".yml" || ext == ".json") && !repo.IsAppFile(files, name) {
			all = append(all, name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	return all, nil
}
