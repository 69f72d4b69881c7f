// Package printable keeps text that others have written from acting on a terminal.
//
// Control characters, those that reorder text, and bytes that are not UTF-8 are spelled out, as \u001b or \xff. JSON
// passes unchanged in value, because it has the same escapes for characters.
package printable

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Text spells out what a terminal would obey. Tabs and line ends stay, CRLF too.
func Text(text string) string {
	var out strings.Builder
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRuneInString(text[at:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[at])
		case r == '\n', r == '\t', strings.HasPrefix(text[at:], "\r\n"), !unicode.In(r, unicode.Cc, unicode.Bidi_Control):
			out.WriteString(text[at : at+size])
		default:
			fmt.Fprintf(&out, `\u%04x`, r)
		}
		at += size
	}
	return out.String()
}

var breaks = strings.NewReplacer("\r\n", " ", "\n", " ", "\t", " ", "\u2028", " ", "\u2029", " ")

// Line is Text with spaces for tabs and line ends, so that the text stays in its cell or its line.
func Line(text string) string { return Text(breaks.Replace(text)) }

// Rowf writes a row of a table as fmt.Fprintf does, with each cell as a Line. w buffers, as a tabwriter does, and
// reports errors when it is flushed.
func Rowf(w io.Writer, format string, cells ...any) {
	safe := make([]any, len(cells))
	for i, value := range cells {
		safe[i] = cell{value}
	}
	fmt.Fprintf(w, format, safe...)
}

type cell struct{ value any }

// Format implements fmt.Formatter.
func (c cell) Format(f fmt.State, verb rune) {
	fmt.Fprint(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), c.value)))
}

// Writer passes on what it gets as Text. Several goroutines may use it.
type Writer struct {
	to io.Writer

	mu      sync.Mutex
	partial string // the beginning of a character, which the next write completes
}

// NewWriter returns a Writer to w.
func NewWriter(w io.Writer) *Writer { return &Writer{to: w} }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := w.partial + string(p)
	whole := len(text)
	for at := max(0, whole-utf8.UTFMax+1); at < whole; at++ {
		if !utf8.FullRuneInString(text[at:]) {
			whole = at
		}
	}
	w.partial = strings.Clone(text[whole:])
	if _, err := io.WriteString(w.to, Text(text[:whole])); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Raw returns the stream behind a Writer, and any other as it is. It is for what is no text of ours: a shell, another
// program's output, an archive.
func Raw(w io.Writer) io.Writer {
	if guarded, ok := w.(*Writer); ok {
		return guarded.to
	}
	return w
}
