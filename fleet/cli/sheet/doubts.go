package sheet

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/atollhq/atoll/internal/prose"
)

// maxListedLines keeps a note about a whole column readable.
const maxListedLines = 50

// damages are what spreadsheets and exports leave in place of a value. Any of them may be meant, so they get a note.
var damages = []struct {
	matches func(cell string) bool
	text    string
}{
	{regexp.MustCompile(`\A(#(N/[ADB]|NV|[¡¿]?\p{Lu}[\p{Lu}/0]+[!?]|##+)|Err:\d{3})\z`).MatchString,
		"a spreadsheet's error value; correct the formula, or empty the cell"},
	{regexp.MustCompile(`\A-?\d([.,]\d+)?[Ee]\+\d\d\z`).MatchString,
		"a long number that a spreadsheet has rounded; format the column as text, and enter the number again"},
	{regexp.MustCompile(`\A(\d\d?-` + months + `|` + months + `-\d\d)\z`).MatchString,
		"a value that a spreadsheet has turned into a date; format the column as text, and enter the value again"},
	{regexp.MustCompile(`\A=(\p{Lu}+\(.*\)|\$?[A-Z]+\$?\d+([-+*/&].*)?)\z`).MatchString,
		"a formula; save its result instead"},
	{regexp.MustCompile(`\A((?i:null|n/a)|NaN|nan|<NA>|\\N|-)\z`).MatchString,
		"a placeholder for a missing value; empty the cell"},
	{encodedTwice, "UTF-8 that was opened as Windows-1252 and saved again; correct the accented letters"},
}

const months = `(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)`

func encodedTwice(cell string) bool {
	if isASCII(cell) {
		return false
	}
	original, err := charmap.Windows1252.NewEncoder().String(cell)
	return err == nil && utf8.ValidString(original)
}

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
}

// Damage says what a cell looks like if it seems damaged, with the remedy, and otherwise returns "".
func Damage(cell string) string {
	for _, damage := range damages {
		if damage.matches(cell) {
			return damage.text
		}
	}
	return ""
}

// Doubts returns notes that name the cells of a column which seem damaged. title is the column's printable name.
func (t *Table) Doubts(column int, title string) (notes []string) {
	for _, damage := range damages {
		var lines []int
		for _, row := range t.Rows {
			if damage.matches(row.Cells[column]) {
				lines = append(lines, row.Line)
			}
		}
		if len(lines) > 0 {
			notes = append(notes, fmt.Sprintf("%s, column %s: the cell is read as written, but looks like %s",
				listLines(lines), title, damage.text))
		}
	}
	return notes
}

var identifier = regexp.MustCompile(`\A[a-z0-9][-a-z0-9.]*\z`)

// swallowsRow reports whether a cell spans a line that looks like a row of a table of this width. Two stray quotes
// make one valid cell of everything between them.
func swallowsRow(cell string, delimiter rune, width, keyColumn int) bool {
	_, rest, spans := strings.Cut(cell, "\n")
	if !spans {
		return false
	}
	for line := range strings.Lines(rest) {
		fields := strings.Split(line, string(delimiter))
		if len(fields) > max(keyColumn, 1) && identifier.MatchString(strings.TrimSpace(fields[keyColumn])) {
			return true
		}
	}
	return strings.Count(cell, string(delimiter)) >= width-1
}

func listLines(lines []int) string {
	var numbers []string
	for _, line := range lines {
		numbers = append(numbers, strconv.Itoa(line))
	}
	return prose.Pick(len(lines), "line ", "lines ") + prose.Some(numbers, maxListedLines)
}
