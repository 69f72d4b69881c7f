package render

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/plaintext"
)

// A push may bring thousands of commits, and some do not render. So the secrets in the commits behind its head are
// found file by file, with the rules of cleartext.go.

// maxUnrenderedBytes bounds the YAML that is parsed, because that happens in the hub's own process.
const maxUnrenderedBytes = 1 << 20

// ClearSecret is a secret in clear text in one file.
type ClearSecret struct {
	repo.Finding
	Value string
	// Rendered is set if a rendering of the commit decides about it, and knows better. It only warns of the others, or
	// may never read their file.
	Rendered bool

	object string // Kind/name, if it is in a manifest
	values bool   // it is in an app's values, from where it reaches objects that only a rendering can name
}

// SecretScanner finds secrets in the files of one commit, without rendering it.
type SecretScanner struct {
	// SecretVariables returns the result of ReadSecretVariables. It may be nil, and is called only when that matters.
	SecretVariables func() []string

	read       func(name string) ([]byte, error)
	generators map[string][]string // the files that secretGenerators read, by the directory of their kustomization
}

// NewSecretScanner takes the function that reads the commit's files.
func NewSecretScanner(read func(name string) ([]byte, error)) *SecretScanner {
	return &SecretScanner{read: read, generators: map[string][]string{}}
}

// Scan returns the secrets in a version of a file, whether or not an app allows them.
func (s *SecretScanner) Scan(name string, data []byte) (found []ClearSecret) {
	data = plaintext.Decode(data)
	if (strings.Contains("/"+path.Dir(name), "/.") && path.Dir(name) != ".") || isBinary(data) {
		return nil
	}
	for _, p := range secretPatterns() {
		for _, at := range p.find(data) {
			if !isExample(data, at) {
				found = append(found, ClearSecret{
					Finding: p.finding(name, data, at), Value: string(data[at[0]:at[1]]), Rendered: !inComment(data, at) && !s.below(name, "Chart.yaml"),
				})
			}
		}
	}
	if len(bytes.TrimSpace(data)) > 0 && !secrets.HoldsCiphertext(string(data)) && s.makesSecret(name) {
		return append(found, ClearSecret{
			Finding: repo.Finding{File: name, Text: "is in clear text, and a secretGenerator reads it"}, Value: string(data), Rendered: true, values: true,
		})
	}
	if path.Ext(name) == ".env" && !secrets.HoldsCiphertext(string(data)) && !s.chartsOwn(name) {
		return append(found, scanEnvFile(name, data)...)
	}
	if isSecretTable(name, data) {
		return append(found, ClearSecret{Finding: repo.Finding{File: name, Text: "has a column of secrets in clear text"}, Value: string(data)})
	}
	if repo.NamesSecretFile(name) && bytes.Contains(data, []byte("\nencrypted:")) {
		return append(found, scanSecretFile(name, data)...)
	}
	secret := s.givenSecrets(name)
	for _, document := range secretDocuments(name, data, secret...) {
		found = append(append(found, s.scanDocument(name, document)...), scanGiven(name, document, secret)...)
	}
	return found
}

func scanEnvFile(name string, data []byte) (found []ClearSecret) {
	for i, line := range strings.Split(string(data), "\n") {
		key, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		if value = strings.Trim(value, `"' `); !strings.HasPrefix(key, "#") && isClearSecret(key, value) {
			found = append(found, ClearSecret{
				Finding: repo.Finding{File: name, Line: i + 1, Text: key + " looks like a secret in clear text"}, Value: value, values: true,
			})
		}
	}
	return found
}

// manifestName matches the names of manifests, and of the copies that editors and merges leave, such as db.yaml.orig.
var manifestName = regexp.MustCompile(`\.(ya?ml|json)(\.(orig|bak|old|save)|~)?$|^Kustomization$`)

// secretDocuments parses a file if it is YAML with a word that secrets are named by, or with one of some more.
// It stops at the first syntax error.
func secretDocuments(name string, data []byte, more ...string) (documents []*yaml.Node) {
	if len(data) > maxUnrenderedBytes || !manifestName.MatchString(path.Base(name)) {
		return nil
	}
	lower := bytes.ToLower(data)
	mentions := func(word string) bool { return bytes.Contains(lower, []byte(strings.ToLower(word))) }
	if !slices.ContainsFunc(append([]string{"pass", "secret", "token", "key"}, more...), mentions) {
		return nil
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		if decoder.Decode(&document) != nil {
			return documents
		}
		documents = append(documents, document.Content...)
	}
}

func (s *SecretScanner) scanDocument(name string, document *yaml.Node) (found []ClearSecret) {
	kind, metadata := entryAt(document, "kind").Value, entryAt(document, "metadata")
	if entryAt(metadata, "annotations", ClearTextAnnotation).Value == "allowed" || kind == "CustomResourceDefinition" {
		return nil
	}
	if kind == "List" {
		for _, item := range entryAt(document, "items").Content {
			found = append(found, s.scanDocument(name, item)...)
		}
		return found
	}
	object := ""
	if kind != "" && kind != "Kustomization" && kind != "Component" {
		object = kind + "/" + cmp.Or(entryAt(metadata, "name").Value, entryAt(metadata, "generateName").Value)
	}
	add := func(at *yaml.Node, value, text string) {
		if strings.Contains(value, "${") && substitute.Uses(value, s.secretVariables()) {
			return
		}
		if value != "" && !notSecret.MatchString(value) && !secrets.IsCipher(value) && !strings.Contains(value, "{{") {
			// No app may read this file, so a Secret is not left to the rendering.
			rendered := kind != "Secret" && slices.Contains([]string{".yaml", ".yml", ".json", ""}, path.Ext(name)) && s.holdsValues(name)
			found = append(found, ClearSecret{
				Finding: repo.Finding{File: name, Line: at.Line, Text: text}, Value: value, Rendered: rendered, object: object, values: object == "",
			})
		}
	}
	if kind == "Secret" {
		scanSecretData(document, add)
	}
	for _, generator := range entryAt(document, "secretGenerator").Content {
		for _, literal := range entryAt(generator, "literals").Content {
			_, value, _ := strings.Cut(literal.Value, "=")
			add(literal, value, "a Secret in clear text")
		}
	}
	eachEntry(document, func(key string, value *yaml.Node) {
		switch {
		case key == "env":
			for _, variable := range value.Content {
				if name, value := entryAt(variable, "name").Value, entryAt(variable, "value"); isSecretEnv(name, value.Value) {
					add(value, value.Value, name+" looks like a secret in clear text")
				}
			}
		case object == "" && value.Kind != yaml.AliasNode && value.Tag != "!!null":
			if value.Kind == yaml.MappingNode && path.Base(name) == "app.yaml" {
				value = entryAt(value, "default") // of a variable
			}
			if isClearSecret(key, value.Value) && s.holdsValues(name) {
				add(value, value.Value, key+" looks like a secret in clear text")
			}
		}
	})
	if len(found) > 0 && s.chartsOwn(name) {
		return nil // what a chart makes of its own is not the user's to encrypt
	}
	return found
}

func scanSecretData(secret *yaml.Node, add func(at *yaml.Node, value, text string)) {
	for _, field := range []string{"data", "stringData"} {
		eachEntry(entryAt(secret, field), func(key string, at *yaml.Node) {
			value := at.Value
			if plain, err := base64.StdEncoding.DecodeString(value); err == nil && field == "data" {
				value = string(plain)
			}
			add(at, value, field+"."+key+": a Secret in clear text")
		})
	}
}

// holdsValues reports whether the keys of a file may be variables or a chart's values.
func (s *SecretScanner) holdsValues(name string) bool {
	return !strings.HasPrefix(path.Base(name), ".") && (name == "fleet.yaml" || strings.HasPrefix(name, "sites/") || s.below(name, "app.yaml"))
}

// chartsOwn reports whether a file belongs to a chart, and is neither an app.yaml nor the values that one names.
func (s *SecretScanner) chartsOwn(name string) bool {
	if path.Base(name) == "app.yaml" || !s.below(name, "Chart.yaml") {
		return false
	}
	named := false
	for _, dir := range directoriesOf(name) {
		data, _ := s.read(path.Join(dir, "app.yaml")) // most directories have none
		eachEntry(parseApp(data), func(key string, files *yaml.Node) {
			named = named || (key == "valuesFiles" && slices.ContainsFunc(files.Content, func(file *yaml.Node) bool { return path.Join(dir, file.Value) == name }))
		})
	}
	return !named
}

// parseApp returns an empty node for an app.yaml that cannot be read.
func parseApp(data []byte) *yaml.Node {
	var app yaml.Node
	if len(data) > maxUnrenderedBytes || yaml.Unmarshal(plaintext.Decode(data), &app) != nil || len(app.Content) == 0 {
		return &yaml.Node{}
	}
	return app.Content[0]
}

// below reports whether a file is in or below a directory that has the marker.
func (s *SecretScanner) below(name, marker string) bool {
	return slices.ContainsFunc(directoriesOf(name), func(dir string) bool {
		_, err := s.read(path.Join(dir, marker))
		return err == nil
	})
}

// makesSecret reports whether a secretGenerator beside or above a file reads it.
func (s *SecretScanner) makesSecret(name string) bool {
	return slices.ContainsFunc(directoriesOf(name), func(dir string) bool {
		if _, known := s.generators[dir]; !known {
			s.generators[dir] = s.generatorFiles(dir)
		}
		return slices.Contains(s.generators[dir], name)
	})
}

func (s *SecretScanner) generatorFiles(dir string) (files []string) {
	for _, base := range []string{"kustomization.yaml", "kustomization.yml", "Kustomization"} {
		data, _ := s.read(path.Join(dir, base)) // most directories have none
		for _, document := range secretDocuments(base, plaintext.Decode(data)) {
			for _, generator := range entryAt(document, "secretGenerator").Content {
				for _, entry := range slices.Concat(entryAt(generator, "envs").Content, entryAt(generator, "files").Content) {
					files = append(files, path.Join(dir, entry.Value[strings.Index(entry.Value, "=")+1:]))
				}
			}
		}
	}
	return files
}

func directoriesOf(name string) (dirs []string) {
	for name != "." {
		name = path.Dir(name)
		dirs = append(dirs, name)
	}
	return dirs
}

// entryAt returns the node at a path of keys, or an empty one.
func entryAt(n *yaml.Node, keys ...string) *yaml.Node {
	if len(keys) == 0 {
		return n
	}
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == keys[0] {
			return entryAt(n.Content[i+1], keys[1:]...)
		}
	}
	return &yaml.Node{}
}

// eachEntry visits the entries of all mappings in a tree. It follows no alias.
func eachEntry(n *yaml.Node, visit func(key string, value *yaml.Node)) {
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			visit(n.Content[i-1].Value, child)
		}
		eachEntry(child, visit)
	}
}

// ClearTextAllowances are the entries of allow.clearText in a commit, by the directory of their app.
type ClearTextAllowances map[string][]string

// ReadClearTextAllowances passes over what cannot be read: that allows nothing.
func ReadClearTextAllowances(files fs.FS) ClearTextAllowances {
	all := ClearTextAllowances{}
	_ = fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, _ error) error { // this function returns no error
		if path.Base(name) != "app.yaml" {
			return nil
		}
		data, _ := repo.ReadFile(files, name)
		for _, entry := range entryAt(parseApp(data), "allow", "clearText").Content {
			all[path.Dir(name)] = append(all[path.Dir(name)], entry.Value)
		}
		return nil
	})
	return all
}

// Allow reports whether an app says that this is no secret.
func (all ClearTextAllowances) Allow(secret ClearSecret) bool {
	for dir, entries := range all {
		for _, entry := range entries {
			named, _ := path.Match(entry, secret.object) // a malformed entry allows nothing
			ownValues := secret.values && objectEntry.MatchString(entry) && slices.Contains(directoriesOf(secret.File), dir)
			if (named && secret.object != "") || ownValues || allowsFile(dir, entry, secret.File) {
				return true
			}
		}
	}
	return false
}

var objectEntry = regexp.MustCompile(`^([A-Z]\w*|\*)/[^/]+$`)

// AllowHint says how to declare that this is no secret.
func (s ClearSecret) AllowHint() string { return allowFileHint(s.File) }
