// Package yamlfile reads the YAML files that users write, so that every command has the same limits and messages.
//
// Read returns a file's nodes. Guard stands in front of a library that has a parser of its own. No message quotes a
// value of the file, because a value may be a password.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

// Limits of one file. They are far above what people write, and keep a file from costing more than it is worth.
const (
	maxDocuments = 200_000  // one for each site of the largest fleet
	maxNodes     = 500_000  // plus one for every four bytes, so that only aliases reach the limit
	maxTextBytes = 32 << 20 // plus four times the file's size, for the same reason
	maxDepth     = 100
)

// Problem says why a file cannot be read.
type Problem struct {
	Line      int // from 1; 0 if unknown
	Text, Try string
	OverLimit bool // as opposed to a syntax error
}

// Err returns the problem as an error with a remedy, and nil for a nil problem. file is empty if the caller names it.
func (p *Problem) Err(file string) error {
	if p == nil {
		return nil
	}
	text := p.Text
	switch {
	case file != "" && p.Line > 0:
		text = fmt.Sprintf("%s:%d: %s", file, p.Line, text)
	case file != "":
		text = file + ": " + text
	case p.Line > 0:
		text = fmt.Sprintf("line %d: %s", p.Line, text)
	}
	return remedy.Wrap(errors.New(text), "%s", p.Try)
}

// Each visits the root of each document before the first problem. Aliases remain, and are safe to expand.
func Each(data []byte, visit func(root *yaml.Node)) *Problem {
	left := budget{nodes: maxNodes + len(data)/4, textBytes: maxTextBytes + 4*len(data)}
	data = plaintext.Decode(data)
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for count := 0; ; count++ {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return explain(err, data)
		}
		if count == maxDocuments {
			return &Problem{Line: document.Line, Text: fmt.Sprintf("more than %d documents", maxDocuments), Try: "split the file", OverLimit: true}
		}
		for _, root := range document.Content {
			if err := left.spend(root, 0); err != nil {
				return overLimit(root.Line, err)
			}
			visit(root)
		}
	}
}

// Read returns the roots that Each visits.
func Read(data []byte) (roots []*yaml.Node, p *Problem) {
	p = Each(data, func(root *yaml.Node) { roots = append(roots, root) })
	return roots, p
}

// Check returns the first problem of a file, or nil.
func Check(data []byte) *Problem { return Each(data, func(*yaml.Node) {}) }

// Guard calls parse unless data exceeds a limit. Parsers differ in corners of the syntax, so a syntax error counts only
// if parse fails too. The caller adds the file's name to the error.
func Guard(data []byte, parse func() error) error {
	p := Check(data)
	if p == nil || !p.OverLimit {
		if err := parse(); err == nil || p == nil {
			return err
		} else if p.Try == mindSyntax { // no cause is known, and the library's line is often closer
			return remedy.Wrap(err, mindSyntax)
		}
	}
	return p.Err("")
}

// Load is Guard for a library that opens the file itself, and reports a missing one.
func Load[T any](path string, load func() (T, error)) (result T, err error) {
	var data []byte
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		data, _ = os.ReadFile(path)
	}
	err = Guard(data, func() (err error) {
		result, err = load()
		return err
	})
	return result, err
}

// Rewrite returns documents that Each has visited in a plain form, for a library that cannot split a file as YAML
// does. It changes the nodes. Unquoted values stay unquoted, so the library reads them as it would in the file.
func Rewrite(roots ...*yaml.Node) ([]byte, error) {
	var documents [][]byte
	for _, root := range roots {
		simplify(root)
		text, err := yaml.Marshal(root)
		if err != nil {
			return nil, err
		}
		documents = append(documents, text)
	}
	return bytes.Join(documents, []byte("---\n")), nil
}

// simplify removes the forms that the encoder does not always write back with the same value.
func simplify(n *yaml.Node) {
	if n.Alias != nil {
		*n = *n.Alias
	}
	n.Anchor, n.HeadComment, n.LineComment, n.FootComment = "", "", "", ""
	if n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		n.Style = yaml.DoubleQuotedStyle
	}
	if n.Tag == "!!null" {
		n.Value = "null"
	}
	for _, child := range n.Content {
		simplify(child)
	}
}

// budget is what the remaining documents of one file may expand to.
type budget struct{ nodes, textBytes int }

var errTooDeep = fmt.Errorf("nested deeper than %d", maxDepth)

func overLimit(line int, err error) *Problem {
	return &Problem{Line: line, Text: err.Error(), Try: "write it with less nesting and fewer aliases", OverLimit: true}
}

// spend counts a node as if its aliases were expanded.
func (b *budget) spend(n *yaml.Node, depth int) error {
	b.nodes--
	b.textBytes -= len(n.Value)
	switch {
	case b.nodes < 0:
		return fmt.Errorf("more than %d values, aliases counted", maxNodes)
	case b.textBytes < 0:
		return fmt.Errorf("more than %d MiB of text, aliases counted", maxTextBytes>>20)
	case depth > maxDepth:
		return errTooDeep
	case n.Alias != nil:
		return b.spend(n.Alias, depth+1)
	}
	for _, child := range n.Content {
		if err := b.spend(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}
