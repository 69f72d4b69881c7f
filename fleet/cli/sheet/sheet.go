// Package sheet reads a table from a CSV file, in the forms in which spreadsheets save one.
//
// The delimiter is a comma, semicolon, tab or bar, and is taken from a "sep=" line or from the header. The text is
// Unicode, or in the encoding that the user names. Title lines above the header, empty rows, empty columns and white
// space around cells are dropped. Cells can hold passwords, so no error or note quotes a cell.
package sheet

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/atollhq/atoll/internal/remedy"
)

// Limits of a file.
const (
	MaxBytes   = 16 << 20
	MaxRows    = 50_000
	MaxColumns = 256

	maxTitleLines = 20
	delimiters    = ",;\t|"
)

// Options say how to read a file.
type Options struct {
	Key      string // a column that the header must have, as Fold returns its name
	Encoding string // of a file that is not Unicode; if empty, such a file is refused
}

// Table is the content of a file.
type Table struct {
	HeaderLine int
	Header     []string // a column without a name has ""
	Rows       []Row
	Notes      []string // what was assumed or skipped
}

// Row is a row that is not empty. Cells has at least one element per column of the header, and more only if the row
// has values beyond the header.
type Row struct {
	Line  int // of the file, from 1
	Cells []string
}

var (
	sepLine = regexp.MustCompile(`\A(?i)"?sep=([^\n"])"?[,;\t| ]*\n`)
	// textFormula is how exports keep Excel from dropping the zero of 0421.
	textFormula = regexp.MustCompile(`\A="([^"]*)"\z`)
)

// Read reads a table.
func Read(r io.Reader, o Options) (*Table, error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxBytes {
		return nil, remedy.Wrap(fmt.Errorf("the file is larger than %d MiB", MaxBytes>>20), "split the file")
	}
	t := &Table{}
	text, err := t.decode(data, o.Encoding)
	if err != nil {
		return nil, err
	}
	candidates := delimiters
	if m := sepLine.FindStringSubmatch(text); m != nil {
		candidates, text = m[1], text[len(m[0])-1:] // the line break stays, for the line numbers
	}
	body, delimiter, found := t.findHeader(text, candidates, o.Key)
	if !found {
		return nil, remedy.Wrap(fmt.Errorf("the file has no header with a column %q", o.Key),
			"name the columns in the first row, one of them %s, and separate them by commas, semicolons or tabs", o.Key)
	}
	if len(t.Header) > MaxColumns {
		return nil, remedy.Wrap(fmt.Errorf("the header has more than %d columns", MaxColumns), "delete the unused columns")
	}
	for _, title := range t.Header {
		// Messages quote the names of columns, so a name must not hold a row with its password.
		if _, rest, _ := strings.Cut(title, "\n"); strings.ContainsRune(rest, delimiter) {
			return nil, remedy.Wrap(fmt.Errorf("line %d: a cell of the header spans a line that looks like a row", t.HeaderLine),
				"remove the stray quotes, or the line break in the cell")
		}
	}
	if err := t.readRows(body, delimiter); err != nil {
		return nil, err
	}
	t.noteSwallowedRows(delimiter, o.Key)
	return t, nil
}

func (t *Table) noteSwallowedRows(delimiter rune, key string) {
	keyColumn := max(0, slices.IndexFunc(t.Header, func(title string) bool { return Fold(title) == key }))
	var lines []int
	for _, row := range t.Rows {
		if slices.ContainsFunc(row.Cells, func(c string) bool { return swallowsRow(c, delimiter, len(t.Header), keyColumn) }) {
			lines = append(lines, row.Line)
		}
	}
	if len(lines) > 0 {
		t.Notes = append(t.Notes, listLines(lines)+": a quoted cell spans a line that looks like a row, and that line is "+
			"read as part of the cell; if it is a row, remove the stray quotes")
	}
}

// Fold returns a column name without case, spaces and punctuation, so that "Time Zone" and "time_zone" are equal.
func Fold(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// findHeader finds the first line that has the key column, and returns the text from that line on. Parsing starts
// anew at each line, because a title need not be valid CSV.
func (t *Table) findHeader(text, candidates, key string) (body string, delimiter rune, found bool) {
	titles := 0
	for line := range strings.Lines(text) {
		t.HeaderLine++
		if strings.Trim(line, delimiters+"\" \n") != "" {
			t.Header, delimiter = headerAt(text, candidates, key)
			if t.Header != nil && (filled(t.Header) > 1 || !headerFollows(text[len(line):], candidates, key)) {
				if titles > 0 {
					t.Notes = append(t.Notes, fmt.Sprintf("the header is in line %d; the text above it is skipped", t.HeaderLine))
				}
				return text, delimiter, true
			}
			if titles++; titles > maxTitleLines {
				break
			}
		}
		text = text[len(line):]
	}
	return "", 0, false
}

// headerAt splits the first line by the delimiter that gives the most cells. It returns nil if no cell is the key.
func headerAt(text, candidates, key string) (header []string, delimiter rune) {
	width := 0
	for _, d := range candidates {
		cells, err := newReader(text, d).Read()
		if err == nil && len(cells) > width && slices.ContainsFunc(cells, func(c string) bool { return Fold(c) == key }) {
			header, delimiter, width = clean(cells), d, len(cells)
		}
	}
	return header, delimiter
}

// headerFollows reports whether a header of several columns comes before anything that looks like a row. A line above
// such a header that holds the key alone is a title.
func headerFollows(text, candidates, key string) bool {
	for range maxTitleLines {
		if header, _ := headerAt(text, candidates, key); filled(header) > 1 {
			return true
		}
		line, rest, _ := strings.Cut(text, "\n")
		cells := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(candidates+`"`, r) })
		if len(cells) > 0 && identifier.MatchString(strings.TrimSpace(cells[0])) {
			break
		}
		text = rest
	}
	return false
}

func filled(cells []string) (n int) {
	for _, cell := range cells {
		if cell != "" {
			n++
		}
	}
	return n
}

func (t *Table) readRows(body string, delimiter rune) error {
	r := newReader(body, delimiter)
	for {
		record, err := r.Read()
		var syntax *csv.ParseError
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.As(err, &syntax):
			return remedy.Wrap(fmt.Errorf("line %d: %w", t.HeaderLine-1+syntax.StartLine, syntax.Err),
				`put a cell that contains a quote in quotes, and double the inner quote: "a""b"`)
		case err != nil:
			return err
		}
		line, _ := r.FieldPos(0)
		cells := clean(record)
		if len(cells) == 0 || slices.Equal(cells, t.Header) { // files that were joined repeat the header
			continue
		}
		if len(t.Rows) == MaxRows {
			return remedy.Wrap(fmt.Errorf("the file has more than %d rows", MaxRows), "split the file")
		}
		cells = append(cells, make([]string, max(0, len(t.Header)-len(cells)))...)
		t.Rows = append(t.Rows, Row{Line: t.HeaderLine - 1 + line, Cells: cells})
	}
}

func newReader(text string, delimiter rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord = delimiter, -1
	r.TrimLeadingSpace = !unicode.IsSpace(delimiter) // it would swallow empty cells between tabs
	return r
}

// clean trims each cell and drops the empty cells at the end.
func clean(cells []string) []string {
	invisible := func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }
	for i, cell := range cells {
		cells[i] = strings.TrimFunc(cell, invisible)
		if m := textFormula.FindStringSubmatch(cells[i]); m != nil {
			cells[i] = m[1]
		}
	}
	for len(cells) > 0 && cells[len(cells)-1] == "" {
		cells = cells[:len(cells)-1]
	}
	return cells
}
