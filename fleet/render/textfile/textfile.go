// Package textfile gives every engine the text that an author sees in a file.
//
// Helm and kustomize split documents and lines on bytes before they parse them, and silently lose whatever follows the
// first document of a UTF-16 file. So each file that an engine parses passes through Decode first. Files that an app
// only carries, such as a generator's, keep their bytes.
package textfile

import (
	"bytes"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/atollhq/atoll/internal/yamlfile"
)

const byteOrderMark = "\ufeff"

// Decode returns text as UTF-8, with LF line endings and without byte order marks. Lines keep their numbers. Data in
// another encoding than UTF-8 or marked UTF-16 is returned unchanged, for Check to explain.
func Decode(data []byte) []byte {
	data = fromUTF16(data)
	if (!bytes.Contains(data, []byte("\r")) && !bytes.Contains(data, []byte(byteOrderMark))) || !isText(data) {
		return data
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	text := make([]byte, 0, len(data))
	for line := range bytes.Lines(data) { // files that were joined into one have a mark each
		text = append(text, bytes.TrimLeft(line, byteOrderMark)...)
	}
	return text
}

func fromUTF16(data []byte) []byte {
	order := unicode.LittleEndian
	if bytes.HasPrefix(data, []byte("\xfe\xff")) {
		order = unicode.BigEndian
	} else if !bytes.HasPrefix(data, []byte("\xff\xfe")) {
		return data
	}
	encoding := unicode.UTF16(order, unicode.IgnoreBOM)
	text, err := encoding.NewDecoder().Bytes(data)
	if err != nil || !isText(text) { // UTF-32 begins with the same mark
		return data
	}
	// The decoder replaces damaged characters without an error.
	again, err := encoding.NewEncoder().Bytes(text)
	if err != nil || !bytes.Equal(again, data) {
		return data
	}
	return text
}

func isText(data []byte) bool { return utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 }

// Check says why a result of Decode is not the author's text, or returns nil. The text need not be YAML.
func Check(text []byte) *yamlfile.Problem {
	if isText(text) {
		return Pointer(text)
	}
	return yamlfile.Check(text) // reports the encoding before any syntax error
}

// TryPointer is the remedy for a pointer in the user's own repository.
const TryPointer = "commit the file itself: run `git lfs pull`, `git lfs untrack 'PATTERN'` with the file's pattern " +
	"in .gitattributes, and `git add --renormalize .`"

// maxPointerBytes is the size below which Git LFS takes a file for a possible pointer.
const maxPointerBytes = 1024

var pointer = regexp.MustCompile(`^version https://(git-lfs|hawser)\.github\.com/spec/v1\r?\n(ext-.*\n)*` +
	`oid sha256:[0-9a-f]{64}\r?\nsize \d+\s*$`)

// Pointer returns a problem if data is what Git LFS commits in place of a file, and otherwise nil.
func Pointer(data []byte) *yamlfile.Problem {
	if len(data) >= maxPointerBytes || !pointer.Match(data) {
		return nil
	}
	return &yamlfile.Problem{Text: "is a Git LFS pointer, and atoll does not fetch LFS content", Try: TryPointer}
}
