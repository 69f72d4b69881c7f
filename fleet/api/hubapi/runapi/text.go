package runapi

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/atollhq/atoll/internal/prose"
)

// Printable spells out what a terminal would obey, such as \x1b and \r, and bytes that are not UTF-8.
func Printable(text string) string {
	var b strings.Builder
	for text = strings.ReplaceAll(text, "\r\n", "\n"); text != ""; {
		r, size := utf8.DecodeRuneInString(text)
		if r == '\n' || r == '\t' || (unicode.IsGraphic(r) && (r != utf8.RuneError || size > 1)) {
			b.WriteString(text[:size])
		} else {
			b.WriteString(strings.Trim(strconv.Quote(text[:size]), `"`))
		}
		text = text[size:]
	}
	return b.String()
}

// Tail returns the last maxBytes of the printable form of text, and whether anything is left out.
func Tail(text string, maxBytes int) (tail string, truncated bool) {
	if text = Printable(text); len(text) <= maxBytes {
		return text, false
	}
	return strings.ToValidUTF8(text[len(text)-maxBytes:], ""), true
}

// Line makes text fit for a cell of a table.
func Line(text string) string {
	return prose.Truncate(strings.Join(strings.Fields(Printable(text)), " "), maxLineBytes)
}
