// Package corefile parses additions to the cluster's DNS, in the form that K3s users write them.
//
// An addition named *.override holds directives for the main server block, and one named *.server holds server blocks.
// They are parsed rather than imported, so that the node decides where a block listens and which forward comes first.
// Parse checks structure and plugin names. Only a running CoreDNS can check a plugin's arguments.
package corefile

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/coredns/caddy/caddyfile"

	"github.com/atollhq/atoll/internal/plaintext"
)

// Plugins returns the plugins that are linked into atoll and that an addition may use.
func Plugins() []string {
	return []string{
		"acl", "cache", "errors", "file", "forward", "hosts", "kubernetes", "loadbalance", "log", "rewrite", "template",
	}
}

// ignored are directives that operate CoreDNS as a process of its own. People copy them from a full Corefile, and
// dropping them changes no answer.
func ignored() []string { return []string{"bind", "health", "loop", "prometheus", "ready", "reload"} }

// Directive is one use of a plugin.
type Directive struct {
	Name string
	Args []string
	Body [][]string // the lines between the braces
}

// Block is a server block. Its zones carry no scheme and no port.
type Block struct {
	Zones      []string
	Directives []Directive
}

// Addition is one parsed file.
type Addition struct {
	Override []Directive
	Blocks   []Block
	Ignored  []string // names of directives that were dropped
}

// IsAddition reports whether a file or ConfigMap key of that name is an addition.
func IsAddition(name string) bool {
	return strings.HasSuffix(name, ".override") || strings.HasSuffix(name, ".server")
}

// Parse reads an addition from a ConfigMap. It refuses imports and environment variables: the node's files and
// environment hold secrets, which an answer or an error message would reveal.
func Parse(name, text string) (Addition, error) {
	for d := caddyfile.NewDispenser(name, strings.NewReader(text)); d.Next(); {
		if d.Val() == "import" || strings.Contains(d.Val(), "{$") || strings.Contains(d.Val(), "{%") {
			return Addition{}, fmt.Errorf("line %d: import and environment variables work only in files on a node", d.Line())
		}
	}
	return ParseFile(name, text)
}

// ParseFile reads an addition that root has put on the node, and expands its imports and environment variables.
func ParseFile(name, text string) (Addition, error) {
	override := strings.HasSuffix(name, ".override")
	if override {
		text = ". { " + string(plaintext.Decode([]byte(text))) + "\n}" // on the first line, to keep line numbers
	}
	blocks, err := caddyfile.Parse(name, strings.NewReader(text), nil)
	if err != nil {
		return Addition{}, err
	}
	if override && len(blocks) != 1 {
		return Addition{}, errors.New("a brace closes the main server block; server blocks belong in a *.server file")
	}
	var a Addition
	for _, b := range blocks {
		directives, err := a.directives(b)
		if err != nil {
			return Addition{}, err
		}
		if override {
			a.Override = directives
			break
		}
		zones, err := zonesOf(b.Keys)
		if err != nil {
			return Addition{}, err
		}
		if len(directives) == 0 {
			return Addition{}, fmt.Errorf("the server block of %s has no plugin", zones[0])
		}
		a.Blocks = append(a.Blocks, Block{Zones: zones, Directives: directives})
	}
	return a, nil
}

func (a *Addition) directives(b caddyfile.ServerBlock) ([]Directive, error) {
	var all []Directive
	for _, name := range slices.Sorted(maps.Keys(b.Tokens)) {
		tokens := b.Tokens[name]
		if slices.Contains(ignored(), name) {
			if !slices.Contains(a.Ignored, name) {
				a.Ignored = append(a.Ignored, name)
			}
			continue
		}
		if strings.ContainsAny(name, ".:") {
			return nil, fmt.Errorf("line %d: %q is a zone; a server block belongs at the top of a *.server file", tokens[0].Line, name)
		}
		if !slices.Contains(Plugins(), name) {
			return nil, fmt.Errorf("line %d: atoll has no CoreDNS plugin %q; it has %s",
				tokens[0].Line, name, strings.Join(Plugins(), ", "))
		}
		for len(tokens) > 0 {
			d := Directive{Name: name}
			var err error
			if tokens, err = d.read(tokens); err != nil {
				return nil, err
			}
			all = append(all, d)
		}
	}
	return all, nil
}

// read takes one directive from tokens, which begin with its name, and returns the rest.
func (d *Directive) read(tokens []caddyfile.Token) ([]caddyfile.Token, error) {
	depth, closed := 0, false
	for i := 1; i < len(tokens); i++ {
		t, before := tokens[i], tokens[i-1]
		newLine := t.File != before.File || t.Line != before.Line+strings.Count(before.Text, "\n")
		switch {
		case depth == 0 && newLine && t.Text != "{":
			return tokens[i:], nil
		case closed:
			return nil, fmt.Errorf("line %d: unexpected text after the closing brace of %s", t.Line, d.Name)
		case depth == 0 && t.Text == "{":
			depth = 1
		case depth == 0:
			d.Args = append(d.Args, t.Text)
		case depth == 1 && t.Text == "}":
			depth, closed = 0, true
		case t.Text == "{" || t.Text == "}":
			return nil, fmt.Errorf("line %d: unexpected brace inside %s", t.Line, d.Name)
		case newLine || len(d.Body) == 0:
			d.Body = append(d.Body, []string{t.Text})
		default:
			d.Body[len(d.Body)-1] = append(d.Body[len(d.Body)-1], t.Text)
		}
	}
	return nil, nil
}

var zonePattern = regexp.MustCompile(`^(?:dns://)?([-\w.]+|[0-9A-Fa-f:.]+/\d+)(?::53)?$`)

func zonesOf(keys []string) ([]string, error) {
	var zones []string
	for _, key := range keys {
		m := zonePattern.FindStringSubmatch(key)
		if m == nil {
			return nil, fmt.Errorf("%q is not a zone on port 53, the only port that pods ask", key)
		}
		zone := strings.ToLower(m[1])
		if zone != "." {
			zone = strings.TrimSuffix(zone, ".")
		}
		zones = append(zones, zone)
	}
	return zones, nil
}

// String returns the directive as Corefile text, with a final newline.
func (d Directive) String() string {
	text := "    " + line(append([]string{d.Name}, d.Args...))
	if len(d.Body) == 0 {
		return text + "\n"
	}
	text += " {\n"
	for _, tokens := range d.Body {
		text += "        " + line(tokens) + "\n"
	}
	return text + "    }\n"
}

func line(tokens []string) string {
	quoted := slices.Clone(tokens)
	for i, t := range tokens {
		if t == "" || t[0] == '"' || strings.ContainsFunc(t, func(r rune) bool { return r == '#' || unicode.IsSpace(r) }) {
			quoted[i] = `"` + strings.ReplaceAll(t, `"`, `\"`) + `"`
		}
	}
	return strings.Join(quoted, " ")
}
