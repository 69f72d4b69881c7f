package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

var unknownAnchor = regexp.MustCompile(`unknown anchor '(.*)' referenced`)

// explain turns the parser's error into a cause that the user can find in an editor.
func explain(err error, data []byte) *Problem {
	if p, found := encodingProblem(data); found {
		return &p
	}
	p := syntaxProblem(err)
	if strings.Contains(p.Text, "exceeded max depth") {
		return overLimit(p.Line, errTooDeep)
	}
	if strings.Contains(p.Text, "incompatible YAML document") {
		p.Try = "delete the line that begins with %YAML"
	}
	// The parser names no line here, and quotes what may be a password that begins with an asterisk.
	if m := unknownAnchor.FindStringSubmatch(p.Text); m != nil {
		p = Problem{Text: "not YAML: an alias names an unknown anchor", Try: "define the anchor first, or quote a value that begins with *"}
		if before, _, found := bytes.Cut(data, []byte("*"+m[1])); found {
			p.Line = 1 + bytes.Count(before, []byte("\n"))
		}
		return &p
	}
	return new(withInvisibleCause(p, data))
}

var yamlLine = regexp.MustCompile(`(?:^|: )line (\d+): `)

func syntaxProblem(err error) Problem {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	p := Problem{Text: "not YAML: " + text, Try: mindSyntax}
	if m := yamlLine.FindStringSubmatch(text); m != nil {
		p.Line, _ = strconv.Atoi(m[1])
		p.Text = "not YAML: " + strings.Replace(text, strings.TrimPrefix(m[0], ": "), "", 1)
	}
	return p
}

const mindSyntax = "mind indentation, colons and quotes around this line"

// encodingProblem finds the byte that made the parser give up, for which the parser names no line.
func encodingProblem(data []byte) (p Problem, found bool) {
	p = Problem{Line: 1, Try: "save the file as UTF-8"}
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		switch {
		case r == 0, r == utf8.RuneError && size == 1:
			p.Text = fmt.Sprintf("the byte 0x%02X is not UTF-8 text: the file is damaged, or in another encoding such as Latin-1", data[0])
			return p, true
		case r == '\n':
			p.Line++
		case unicode.IsControl(r) && !strings.ContainsRune("\t\u0085", r):
			p.Text, p.Try = fmt.Sprintf("has the control character %U, which YAML does not allow", r), "delete the character"
			return p, true
		}
		data = data[size:]
	}
	return p, false
}

var (
	tabIndent    = regexp.MustCompile(`^ *\t`)
	noBreakSpace = regexp.MustCompile(`^[ -]*\x{a0}|^[^#"']*:\x{a0}`)
)

// withInvisibleCause points a syntax error at a tab or a no-break space, which an editor shows as a space. The parser
// stumbles on that line or on the next.
func withInvisibleCause(p Problem, data []byte) Problem {
	if p.Line == 0 && (strings.Contains(p.Text, "in this context") || strings.Contains(p.Text, "cannot start any token")) {
		p.Line = 1 // the parser names every line but the first
	}
	isJSON := bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) // where tabs are valid, and sops writes them
	number := 0
	for line := range bytes.Lines(data) {
		switch number++; {
		case number < p.Line-1:
		case number > p.Line:
			return p
		case noBreakSpace.Match(line):
			return Problem{Line: number, Text: "not YAML: the line has a no-break space (U+00A0)", Try: "replace it with a plain space"}
		case bytes.HasPrefix(line, []byte("```")):
			return Problem{Line: number, Text: "not YAML: the line is a code fence of Markdown", Try: "delete the lines that begin with ```"}
		case tabIndent.Match(line) && !isJSON:
			return Problem{Line: number, Text: "not YAML: the line is indented with a tab", Try: "indent with spaces"}
		}
	}
	return p
}
