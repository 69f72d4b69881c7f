// Package inventory reads the CSV file that lists a fleet's machines and sites.
//
// One file can serve `atoll fleet enroll`, `site import` and `secret import`: each reads its own columns. All problems of a
// file are reported at once. A misplaced delimiter can move a password into any column, so a problem names the line and
// the column, and never quotes a value that failed its check.
package inventory

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/sheet"
	"github.com/atollhq/atoll/pkg/config"
)

// The columns, as sheet.Fold returns their names.
const (
	colSite     = "site"
	colHost     = "host"
	colPort     = "port"
	colUser     = "user"
	colPassword = "password"
	colIdentity = "identity"
	colHostKey  = "hostkey"
	colNode     = "node"
	colRole     = "role"
	colVia      = "via"
	colArgs     = "args"
	colTimeZone = "timezone"
	colLabel    = "label"
	colVariable = "variable"
	colSecret   = "secret"
)

var (
	plainColumns = []string{colSite, colHost, colPort, colUser, colPassword, colIdentity, colHostKey, colNode, colRole, colVia, colArgs, colTimeZone}
	synonyms     = map[string]string{"ip": colHost, "ipaddress": colHost, "username": colUser, "nodename": colNode, "identityfile": colIdentity}
	keyedColumn  = regexp.MustCompile(`\A(?i)(label|variable|var|secret)s?\s*[:.]\s*(.*)\z`)
)

// Problem is one thing that is wrong with a file.
type Problem struct {
	Line   int
	Column string // as the header spells it; empty for the whole row
	Text   string
	Try    string
}

// File is a file whose header has been understood.
type File struct {
	Notes []string // what was assumed or ignored

	table    *sheet.Table
	columns  []column
	problems []Problem // of the header and of the shape of rows
}

type column struct {
	index int
	title string
	kind  string // one of the col constants
	key   string // of a label, variable or secret
}

// Read reads a file. encoding is as in sheet.Options.
func Read(r io.Reader, encoding string) (*File, error) {
	table, err := sheet.Read(r, sheet.Options{Key: colSite, Encoding: encoding})
	if err != nil {
		return nil, err
	}
	f := &File{Notes: table.Notes, table: table}
	f.readHeader()
	if len(table.Rows) == 0 {
		f.problems = append(f.problems, Problem{Line: table.HeaderLine, Text: "there are no rows below the header", Try: "add a row"})
	}
	// The other cells of such a row may be shifted, so they are not checked.
	table.Rows = slices.DeleteFunc(table.Rows, func(r sheet.Row) bool {
		if len(r.Cells) > len(table.Header) {
			f.problems = append(f.problems, Problem{
				Line: r.Line, Text: fmt.Sprintf("the row has %d cells, and the header in line %d has %d",
					len(r.Cells), table.HeaderLine, len(table.Header)),
				Try: "put a cell that contains the delimiter in quotes, or name the column; if that line is a title, delete it",
			})
		}
		return len(r.Cells) > len(table.Header)
	})
	for _, c := range f.columns {
		if c.kind != colPassword && c.kind != colSecret { // a note would tell what the password looks like; a damaged secret is refused
			f.Notes = append(f.Notes, table.Doubts(c.index, c.title)...)
		}
		if c.kind == colTimeZone {
			f.noteZones(c)
		}
	}
	return f, nil
}

func (f *File) readHeader() {
	var ignored []string
	for i, title := range f.table.Header {
		c := column{index: i, title: wire.OneLine(title), kind: cmp.Or(synonyms[sheet.Fold(title)], sheet.Fold(title))}
		problem := Problem{Line: f.table.HeaderLine, Column: c.title}
		if m := keyedColumn.FindStringSubmatch(c.title); m != nil {
			c.kind, c.key = colVariable, m[2]
			if strings.EqualFold(m[1], colLabel) {
				c.kind, c.key = colLabel, f.labelKey(c.key)
			} else if strings.EqualFold(m[1], colSecret) {
				c.kind = colSecret
			}
		} else if !slices.Contains(plainColumns, c.kind) {
			// Short names are near too many words: "note" is no misspelling of "node".
			if near := config.Nearest(c.kind, plainColumns); len(near) > 4 {
				problem.Text, problem.Try = "there is no such column", "did you mean "+near+"? Otherwise rename or delete the column"
				f.problems = append(f.problems, problem)
			} else if slices.ContainsFunc(f.table.Rows, func(r sheet.Row) bool { return r.Cells[i] != "" }) {
				ignored = append(ignored, cmp.Or(c.title, fmt.Sprintf("column %d", i+1)))
			}
			continue
		}
		if slices.ContainsFunc(f.columns, func(o column) bool { return o.kind == c.kind && o.key == c.key }) {
			problem.Text, problem.Try = "the header has this column twice", "keep one of them"
			f.problems = append(f.problems, problem)
			continue
		}
		f.columns = append(f.columns, c)
	}
	if len(ignored) > 0 {
		f.Notes = append(f.Notes, "unknown columns are ignored: "+strings.Join(ignored, ", ")+" (the address is host, the node's name is node, and the others are label:KEY, variable:NAME and secret:NAME)")
	}
}

// labelKey undoes the capitals of a header: "Region" would be a valid label that no selector for "region" matches.
func (f *File) labelKey(key string) string {
	if key == "" || key[0] < 'A' || key[0] > 'Z' {
		return key
	}
	f.Notes = append(f.Notes, fmt.Sprintf("the label %q is read as %q", key, strings.ToLower(key)))
	return strings.ToLower(key)
}

// column returns the column of a kind; its index is -1 if the file has none.
func (f *File) column(kind string) column {
	if i := slices.IndexFunc(f.columns, func(c column) bool { return c.kind == kind }); i >= 0 {
		return f.columns[i]
	}
	return column{index: -1, title: kind, kind: kind}
}

// DescribesSites reports whether the file has columns that only `site import` applies.
func (f *File) DescribesSites() bool {
	return slices.ContainsFunc(f.columns, func(c column) bool { return c.kind == colTimeZone || c.kind == colLabel || c.kind == colVariable })
}

// row reads the cells of one row and collects their problems.
type row struct {
	sheet.Row
	file     *File
	problems *[]Problem
}

func (r row) get(kind string) string {
	if c := r.file.column(kind); c.index >= 0 {
		return r.Cells[c.index]
	}
	return ""
}

func (r row) fail(kind, text, try string) {
	*r.problems = append(*r.problems, Problem{Line: r.Line, Column: r.file.column(kind).title, Text: text, Try: try})
}

func (r row) site() (name string, ok bool) {
	name = r.get(colSite)
	switch {
	case name == "":
		r.fail(colSite, "is empty", "name the site in every row; merged cells are saved as empty ones")
	case !wire.ValidName(name):
		r.fail(colSite, "is not a valid site name", "use up to 63 lower-case letters, digits and dashes, such as store-0421")
	default:
		return name, true
	}
	return "", false
}

func byLine(problems []Problem) []Problem {
	slices.SortStableFunc(problems, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return problems
}
