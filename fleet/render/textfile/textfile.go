// Package textfile gives every engine the text that an author sees in a file.
//
// Helm and kustomize split documents and lines on bytes before they parse them, and silently lose whatever follows the
// first document of a UTF-16 file. So each file that an engine parses passes through Decode first. Files that an app
// only carries, such as a generator's, keep their bytes.
package textfile

import (
	"regexp"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// Decode is plaintext.Decode, but leaves data that is no text as it is: a chart with Latin-1 in a comment renders all
// the same, and its bytes are part of the bundle.
func Decode(data []byte) []byte {
	if text := plaintext.Decode(data); plaintext.Valid(text) {
		return text
	}
	return data
}

// Check says why a result of Decode is not the author's text, or returns nil. The text need not be YAML.
func Check(text []byte) *yamlfile.Problem {
	if plaintext.Valid(text) {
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
