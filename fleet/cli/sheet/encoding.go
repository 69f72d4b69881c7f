package sheet

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/atollhq/atoll/internal/remedy"
)

const saveAsCSV = `save the file as "CSV UTF-8"`

var lineEndings = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n")

// decode returns the text as UTF-8 with \n line endings, and a note if the encoding was assumed.
func decode(data []byte, codePage string) (text, note string, err error) {
	legacy, err := findCodePage(codePage)
	if err != nil {
		return "", "", err
	}
	starts := func(prefix string) bool { return bytes.HasPrefix(data, []byte(prefix)) }
	var from encoding.Encoding
	assumed := false
	switch {
	case starts("PK\x03\x04"), starts("\xd0\xcf\x11\xe0"):
		return "", "", remedy.Wrap(errors.New("the file is a workbook, not CSV"), saveAsCSV)
	case starts("\xff\xfe\x00\x00"), starts("\x00\x00\xfe\xff"):
		return "", "", remedy.Wrap(errors.New("the file is saved as UTF-32"), saveAsCSV)
	case starts("\xff\xfe"), len(data) > 1 && data[0] != 0 && data[1] == 0:
		from = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case starts("\xfe\xff"), len(data) > 1 && data[0] == 0 && data[1] != 0:
		from = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	case starts("\ufeff"), utf8.Valid(data):
		from = unicode.UTF8BOM
	default:
		from, assumed = legacy, codePage == ""
		// A line of a code page can be valid UTF-8 by chance, so a user who names the code page gets only a note.
		if note = mixedEncodings(string(data)); note != "" && assumed {
			return "", "", remedy.Wrap(errors.New(note),
				"retype the accented letters there and "+saveAsCSV+"; if all of it has one code page, name that with --encoding")
		}
	}
	decoded, err := from.NewDecoder().Bytes(data)
	if err != nil {
		return "", "", remedy.Wrap(fmt.Errorf("decode the file: %w", err), saveAsCSV)
	}
	text = strings.TrimSuffix(string(decoded), "\x1a") // DOS's end of file
	text = lineEndings.Replace(text)
	lineAt := func(i int) int { return 1 + strings.Count(text[:i], "\n") }
	if i := strings.IndexAny(text, "\x00\ufffd"); i >= 0 {
		return "", "", remedy.Wrap(fmt.Errorf("line %d has a character that is damaged or in another encoding", lineAt(i)),
			saveAsCSV+", or name its code page with --encoding")
	}
	if assumed {
		first := strings.IndexFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
		note = fmt.Sprintf("line %d is not UTF-8, so the file is read as Windows-1252; name another code page with --encoding",
			lineAt(max(first, 0)))
	}
	return text, note, nil
}

// mixedEncodings names the lines of a file that are not UTF-8, if other lines are.
func mixedEncodings(text string) string {
	var legacy []int
	number, firstUTF8 := 0, 0
	for line := range strings.Lines(lineEndings.Replace(text)) {
		if number++; !utf8.ValidString(line) {
			legacy = append(legacy, number)
		} else if firstUTF8 == 0 && !isASCII(line) {
			firstUTF8 = number
		}
	}
	if firstUTF8 == 0 {
		return ""
	}
	return fmt.Sprintf("the file has two encodings: UTF-8 in line %d, and another in %s", firstUTF8, listLines(legacy))
}

// findCodePage knows single-byte code pages only: the tables of the East Asian encodings would add a megabyte.
func findCodePage(name string) (encoding.Encoding, error) {
	if name == "" {
		return charmap.Windows1252, nil
	}
	short := strings.NewReplacer("windows", "", "ibm", "", "codepage", "", "cp", "", "latin1", "iso88591", "macroman", "macintosh")
	want := short.Replace(Fold(name))
	if want == "utf8" {
		return unicode.UTF8, nil
	}
	for _, e := range charmap.All {
		if short.Replace(Fold(fmt.Sprint(e))) == want {
			return e, nil
		}
	}
	return nil, remedy.Wrap(fmt.Errorf("there is no code page %q", name),
		"use a name such as windows-1250, iso-8859-15, cp850 or macintosh, or "+saveAsCSV)
}
