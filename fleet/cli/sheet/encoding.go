package sheet

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

const saveAsCSV = `save the file as "CSV UTF-8"`

// decode returns the text of a file. The named encoding, if any, is for a file that is not Unicode.
func (t *Table) decode(data []byte, name string) (string, error) {
	if bytes.HasPrefix(data, []byte("PK\x03\x04")) || bytes.HasPrefix(data, []byte("\xd0\xcf\x11\xe0")) {
		return "", remedy.Wrap(errors.New("the file is a workbook, not CSV"), saveAsCSV)
	}
	text := plaintext.Decode(data)
	if name != "" {
		named, err := findEncoding(name)
		if err != nil {
			return "", err
		}
		if !plaintext.Valid(text) || isASCII(string(data)) { // ISO-2022-JP has only the bytes of ASCII
			if data, err = named.NewDecoder().Bytes(data); err != nil {
				return "", remedy.Wrap(fmt.Errorf("decode the file: %w", err), saveAsCSV)
			}
			text = plaintext.Decode(data)
		} else if !strings.HasPrefix(Fold(name), "utf") {
			t.Notes = append(t.Notes, "the file is Unicode, so --encoding does not apply")
		}
	}
	var damaged []int
	for i, line := range bytes.Split(text, []byte("\n")) {
		if bytes.ContainsAny(line, "\x00\ufffd") { // U+FFFD also matches any invalid byte
			damaged = append(damaged, i+1)
		}
	}
	if len(damaged) > 0 {
		return "", remedy.Wrap(fmt.Errorf("%s: a character is damaged, or not in %s", listLines(damaged), cmp.Or(name, "UTF-8")),
			saveAsCSV+", or name its encoding, such as --encoding windows-1252 for Excel in Western Europe and the Americas")
	}
	return strings.TrimSuffix(string(text), "\x1a"), nil // DOS's end of file
}

// aliases are common names that neither index has.
var aliases = map[string]string{
	"macroman": "macintosh", "cp858": "ibm00858", "cp874": "windows-874", "cp932": "shift_jis", "cp949": "euc-kr", "cp950": "big5",
}

// findEncoding takes IANA's names, which include the code pages of DOS, and those of browsers, such as cp1250.
func findEncoding(name string) (encoding.Encoding, error) {
	known := cmp.Or(aliases[Fold(name)], name)
	if e, err := ianaindex.IANA.Encoding(known); err == nil && e != nil {
		return e, nil
	}
	e, err := htmlindex.Get(known)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("there is no encoding %q", name),
			"use a name such as windows-1250, iso-8859-15, cp850, macintosh or shift_jis, or "+saveAsCSV)
	}
	return e, nil
}
