package schema

import "strings"

// Callers convert other structs to Problem, so a further field would break them.
const (
	tryPattern   = "write it as the pattern wants"
	mismatchMark = ", does not match "
)

// PatternMismatch reports whether a value does not match its pattern, and returns the Text up to the pattern.
func (p Problem) PatternMismatch() (text string, ok bool) {
	end := strings.LastIndex(p.Text, mismatchMark) // the value comes first, and may have the same words
	if p.Try != tryPattern || end < 0 {
		return "", false
	}
	return p.Text[:end], true
}
