package importer

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/textfile"
)

// redactor replaces each secret in clear text with a numbered marker. A marker travels through patches, variables and
// values like the secret would, so the apps whose files end up with one are those that get its task.
type redactor struct {
	Tools
	withheld    []task          // by the number of the marker
	secretFiles map[string]bool // that a secretGenerator reads
	file        string          // that is being redacted
	inSecret    bool            // the patch that is being redacted has a Secret as its target
}

var (
	withheldValue = regexp.MustCompile(`withheld([0-9]{6})ab`) // valid as base64
	password      = regexp.MustCompile(`(://[^/@:\s]*:)([^/@\s${}<>%]+)@`)
	parameter     = regexp.MustCompile(`((?:(?:^|\s)-[-D]?|[?&;])([\w.-]+)=)([^\s"'$\x60{}<>%&;\\]+)`) // of a command or a URL
	privateKey    = regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|$)`)
	assignment    = regexp.MustCompile(`^(\s*(?:export\s+|-\s+)?["']?([\w.-]+)["']?\s*[:=]\s*["']?)([^\s"'${%<!@(\x60\[|>&*#][^\s"'(]*?)(["']?[,;]?\s*(?:\s#.*)?)$`)
)

const ciphertext = "ENC[AES256_GCM,"

func (r *redactor) marker(line int, key string, try Remedy) string {
	a := advice{at: fmt.Sprint(r.file, ":", line)}
	a.todo(try, "%s is left empty, because it looks like a secret in clear text", key)
	r.withheld = append(r.withheld, a.tasks[0])
	return fmt.Sprintf("withheld%06dab", len(r.withheld)-1)
}

// tasksIn returns the tasks of the markers in a text.
func (r *redactor) tasksIn(text []byte) (tasks []task) {
	for _, m := range withheldValue.FindAllSubmatch(text, -1) {
		if n, _ := strconv.Atoi(string(m[1])); n < len(r.withheld) {
			tasks = appendNew(tasks, r.withheld[n])
		}
	}
	return tasks
}

// encodedMarker is a marker as a secretGenerator writes it.
var encodedMarker = regexp.MustCompile(`d2l0aGhlbGQ[A-Za-z0-9+/]{11}==`)

func withoutMarkers(text []byte) []byte {
	return withheldValue.ReplaceAll(encodedMarker.ReplaceAll(text, []byte(`""`)), nil)
}

// redact returns data itself if the file has no secret. A chart's template gets only the search for keys and tokens.
func (r *redactor) redact(name string, data []byte, isTemplate bool) []byte {
	r.file = name
	text, before := textfile.Decode(data), len(r.withheld)
	switch {
	case bytes.Contains(text, []byte(ciphertext)) && r.secretFiles[name]:
		return data
	case r.secretFiles[name] && path.Ext(name) == ".env":
		text = []byte(r.lines(string(text), 1, func(string, string) bool { return true }, SecretObject))
	case r.secretFiles[name]:
		text = []byte(r.marker(1, "the file", SecretObject))
	case bytes.IndexByte(text[:min(len(text), 8000)], 0) >= 0:
		return data
	case isTemplate:
	default:
		roots, isYAML := documents(text)
		if isYAML && (path.Ext(name) == ".yaml" || path.Ext(name) == ".yml" || isKustomizationFile(name) || slices.ContainsFunc(roots, isObjectNode)) {
			text = r.documents(roots, text, 0)
		} else if !isProgram(name) {
			text = []byte(r.lines(string(text), 1, r.IsSecret, SecretElsewhere))
		}
	}
	text = r.tokens(text)
	if len(r.withheld) == before {
		return data
	}
	return text
}

func isProgram(name string) bool {
	return slices.Contains([]string{".py", ".js", ".ts", ".go", ".lua", ".rb", ".md", ".tpl"}, path.Ext(name))
}

func isObjectNode(n *yaml.Node) bool {
	return nodeAt(n, "apiVersion") != nil && nodeAt(n, "kind") != nil
}

// tokens takes out what is a secret wherever it stands, also in a comment.
func (r *redactor) tokens(text []byte) []byte {
	for {
		found := r.Tokens(text)
		if len(found) == 0 {
			return text
		}
		at := found[0]
		if block := privateKey.FindIndex(text[at[0]:]); block != nil && block[0] == 0 {
			at = []int{at[0], at[0] + block[1]}
		}
		marker := r.marker(bytes.Count(text[:at[0]], []byte("\n"))+1, "a key or token", SecretElsewhere)
		text = slices.Concat(text[:at[0]], []byte(marker), text[at[1]:])
	}
}

// lines handles settings files, whose lines are key=value or key: value.
func (r *redactor) lines(text string, first int, isSecret func(key, value string) bool, try Remedy) string {
	all := strings.Split(text, "\n")
	for i, line := range all {
		key, value, isEnv := strings.Cut(line, "=")
		if m := assignment.FindStringSubmatch(line); try == SecretObject && isEnv && value != "" && !strings.HasPrefix(key, "#") {
			all[i] = key + "=" + r.marker(first+i, key, try)
		} else if m != nil && !strings.HasPrefix(m[3], "ENC[") && isSecret(m[2], m[3]) {
			all[i] = m[1] + r.marker(first+i, m[2], try) + m[4]
		} else {
			all[i] = r.logins(line, first+i, try)
		}
	}
	return strings.Join(all, "\n")
}

func (r *redactor) logins(text string, line int, try Remedy) string {
	text = parameter.ReplaceAllStringFunc(text, func(setting string) string {
		m := parameter.FindStringSubmatch(setting)
		if !r.IsSecret(m[2], m[3]) || withheldValue.MatchString(m[3]) || strings.HasPrefix(m[3], "ENC[") {
			return setting
		}
		return m[1] + r.marker(line, m[2], try)
	})
	return password.ReplaceAllStringFunc(text, func(login string) string {
		return password.FindStringSubmatch(login)[1] + r.marker(line, "the password in a URL", try) + "@"
	})
}

// scope says which of the strings below a node can be secrets.
type scope struct {
	offset int  // of the text's lines in the file
	byKey  bool // a value whose key is named like a secret is one
	all    bool // every value is one
	try    Remedy
}

// documents returns text itself if nothing has changed, and otherwise the documents written again.
func (r *redactor) documents(roots []*yaml.Node, text []byte, offset int) []byte {
	before := len(r.withheld)
	for _, root := range roots {
		r.document(root, offset)
	}
	if len(r.withheld) == before {
		return text
	}
	return documentsText(roots)
}

func (r *redactor) document(root *yaml.Node, offset int) {
	for _, item := range itemsAt(root, "items") {
		r.document(item, offset)
	}
	switch kind := scalarAt(root, "kind"); {
	case kind == "CustomResourceDefinition", nodeAt(root, "sops") != nil:
	case kind == "Secret":
		r.walk(nodeAt(root, "data"), "", scope{offset, true, true, SecretObject})
		r.walk(nodeAt(root, "stringData"), "", scope{offset, true, true, SecretObject})
		r.walk(nodeAt(root, "metadata", "annotations"), "", scope{offset, false, false, SecretObject})
	case isKustomizationFile(r.file) && offset == 0 && nodeAt(root, "spec") == nil:
		r.generators(root)
		r.walk(root, "", scope{offset, true, false, SecretValue})
	case kind == "ConfigMap", root.Kind == yaml.SequenceNode && offset > 0: // the latter is a JSON patch
		r.walk(root, "", scope{offset, true, false, SecretElsewhere})
	case kind == "", kindOf(Tree{"apiVersion": scalarAt(root, "apiVersion"), "kind": kind}) != "":
		r.walk(root, "", scope{offset, true, false, SecretValue})
	default:
		r.walk(root, "", scope{offset, false, false, SecretElsewhere})
	}
}

func (r *redactor) generators(k *yaml.Node) {
	for _, generator := range itemsAt(k, "secretGenerator") {
		for _, literal := range itemsAt(generator, "literals") {
			key, _, _ := strings.Cut(literal.Value, "=")
			literal.Value = key + "=" + r.marker(literal.Line, key, SecretElsewhere)
		}
		for _, file := range slices.Concat(itemsAt(generator, "files"), itemsAt(generator, "envs")) {
			r.secretFiles[path.Join(path.Dir(r.file), file.Value[strings.Index(file.Value, "=")+1:])] = true
		}
	}
	for _, generator := range itemsAt(k, "configMapGenerator") {
		for _, literal := range itemsAt(generator, "literals") {
			literal.Value = r.lines(literal.Value, literal.Line, r.IsSecret, SecretElsewhere)
		}
	}
}

func (r *redactor) walk(n *yaml.Node, key string, s scope) {
	if n == nil {
		return
	}
	if s.all { // an old value may be commented out
		n.HeadComment, n.LineComment, n.FootComment = "", "", ""
	}
	switch {
	case n.Kind == yaml.SequenceNode:
		// Other keys do not count for their items: a list of claims or scopes may have a key such as id_token.
		if strings.HasSuffix(strings.ToLower(key), "passwords") {
			key = key[:len(key)-1]
		} else if !s.all {
			key = ""
		}
		for _, item := range n.Content {
			r.walk(item, key, s)
		}
	case n.Kind == yaml.MappingNode:
		r.mapping(n, key, s)
	case n.Kind == yaml.AliasNode && (s.all || s.byKey) && n.Alias.Kind == yaml.ScalarNode:
		r.walk(n.Alias, key, s)
	case n.Kind == yaml.ScalarNode && slices.Contains([]string{"!!str", "!!int", "!!binary"}, n.Tag): // a program resolves other tags
		r.scalar(n, key, s)
	}
}

func (r *redactor) mapping(n *yaml.Node, key string, s scope) {
	if scalarAt(n, "target", "kind") == "Secret" {
		r.inSecret = true
		defer func() { r.inSecret = false }()
	}
	// An environment variable, a parameter or a JSON patch has its name beside the value.
	label := scalarAt(n, "name") + scalarAt(n, "path")
	patchesData := strings.HasPrefix(label, "/stringData") || (r.inSecret && strings.HasPrefix(label, "/data"))
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		if s.all {
			name.HeadComment, name.LineComment, name.FootComment = "", "", ""
		}
		isSecret := r.IsSecretEnv(label, value.Value) || (s.byKey && r.IsSecret(path.Base(label), value.Value))
		chartSecret := s.byKey && (name.Value == "stringData" || (name.Value == "data" && strings.EqualFold(key, "secret")))
		switch {
		case name.Value == "value" && patchesData:
			r.walk(value, label, scope{s.offset, true, true, SecretElsewhere})
		case name.Value == "value" && value.Kind == yaml.ScalarNode && isSecret:
			r.blank(value, label, s)
		case chartSecret:
			r.walk(value, name.Value, scope{s.offset, true, true, s.try})
		case s.all || !namesKeyOfSecret(key, n, name.Value, value.Value):
			r.walk(value, name.Value, s)
		}
	}
}

var (
	secretsName = regexp.MustCompile(`(?i)^(existing\w*secret\w*|secret(name|ref|keyref|keys))$`)
	keysName    = regexp.MustCompile(`^([a-z]+([A-Z][a-z]+)*|[A-Z]+)([._-]([a-z]+|[A-Z]+))*$`)
)

// namesKeyOfSecret reports whether an entry of a mapping says which key of a Secret has a value, as secretKey does
// beside existingSecret. Charts also take the value itself there, so it must look like a name.
func namesKeyOfSecret(parent string, mapping *yaml.Node, key, value string) bool {
	if key == "secretKey" && nodeAt(mapping, "secretName") != nil {
		return true
	}
	namesSecret := secretsName.MatchString(parent)
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		other := mapping.Content[i+1]
		namesSecret = namesSecret || (secretsName.MatchString(mapping.Content[i].Value) && other.Tag == "!!str" && other.Value != "")
	}
	return namesSecret && strings.HasSuffix(key, "Key") && keysName.MatchString(value)
}

func (r *redactor) scalar(n *yaml.Node, key string, s scope) {
	line := s.offset + n.Line
	switch {
	case (s.all && r.IsSecret("password", n.Value)) || (s.byKey && r.IsSecret(key, n.Value) && !strings.Contains(n.Value, "{{")):
		r.blank(n, key, s)
	case isProgram(key):
	case strings.Contains(n.Value, "\n") || strings.HasPrefix(n.Value, "{"): // values, a patch or a settings file
		roots, isYAML := documents([]byte(n.Value))
		if isYAML && len(roots) > 0 && roots[0].Kind != yaml.ScalarNode && path.Ext(key) != ".json" {
			n.Value = string(r.documents(roots, []byte(n.Value), line))
		} else if s.byKey {
			n.Value = r.lines(n.Value, line+1, r.IsSecret, SecretElsewhere)
		}
	default:
		n.Value = r.logins(n.Value, line, s.try)
	}
}

func (r *redactor) blank(n *yaml.Node, key string, s scope) {
	if !withheldValue.MatchString(n.Value) && !strings.HasPrefix(n.Value, ciphertext) {
		n.Value, n.Tag, n.Style = r.marker(s.offset+n.Line, key, s.try), "!!str", yaml.DoubleQuotedStyle
	}
}
