// Package plaintext turns the bytes of a file into the text that its author sees. It guesses no encoding.
package plaintext

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode reads UTF-8, or UTF-16 that has a byte order mark. It returns UTF-8 with LF line endings and without marks.
// What is invalid in data is invalid in the result, on the same line; see Valid.
func Decode(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // none of the decoders fails
	if replacement := []byte("\ufffd"); bytes.Contains(text, replacement) && damagedUTF16(data, text) {
		text = bytes.ReplaceAll(text, replacement, []byte{0xff})
	}
	text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	clean := text[:0]
	for line := range bytes.Lines(text) { // files that were joined into one have a mark each
		clean = append(clean, bytes.TrimLeft(line, "\ufeff")...)
	}
	return clean
}

// damagedUTF16 reports whether the decoder has replaced a character, which it does without an error.
func damagedUTF16(data, text []byte) bool {
	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		again, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().Bytes(text)
		if err == nil && bytes.Equal(again, data) {
			return false
		}
	}
	return !bytes.HasSuffix(data, text) // UTF-8 has only lost its mark
}

// Valid reports whether text is UTF-8 without NUL, which UTF-32 and unmarked UTF-16 are full of.
func Valid(text []byte) bool { return utf8.Valid(text) && bytes.IndexByte(text, 0) < 0 }
