package proxy

import (
	"fmt"
	"strings"
)

// escapeStrays encodes the bytes that a path may not contain, such as the "|" that browsers send, and keeps the rest.
// Given one such byte, net/url would encode the decoded path anew, which turns %2F into a separator.
func escapeStrays(escaped string) string {
	stray := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("\"#<>?\\^`{|}", r) }
	if !strings.ContainsFunc(escaped, stray) {
		return escaped
	}
	var out []byte
	for _, b := range []byte(escaped) {
		if stray(rune(b)) {
			out = fmt.Appendf(out, "%%%02X", b)
		} else {
			out = append(out, b)
		}
	}
	return string(out)
}

// slashWidth returns the length of the plain or encoded slash with which escaped starts, or zero.
func slashWidth(escaped string) int {
	switch {
	case strings.HasPrefix(escaped, "/"):
		return 1
	case strings.HasPrefix(escaped, "%2F"), strings.HasPrefix(escaped, "%2f"):
		return 3
	}
	return 0
}

// escapedOffset translates an offset in the clean path, where a run of slashes is one byte.
func escapedOffset(escaped string, cleanBytes int) (i int) {
	for afterSlash := false; cleanBytes > 0; i++ {
		slash := slashWidth(escaped[i:]) > 0
		if !slash || !afterSlash {
			cleanBytes--
		}
		if afterSlash = slash; escaped[i] == '%' {
			i += 2
		}
	}
	return i
}

// withoutDotSegments returns the clean path, in which the remaining segments keep their spelling.
func withoutDotSegments(escaped string) string {
	var kept []string // each with its leading slash
	dropped := false  // the previous segment
	for escaped != "" {
		start := slashWidth(escaped)
		end := start
		for end < len(escaped) && slashWidth(escaped[end:]) == 0 {
			end++
		}
		slash, name := escaped[:start], escaped[start:end]
		if escaped = escaped[end:]; dropped {
			slash = "/"
		}
		switch strings.ReplaceAll(strings.ToLower(name), "%2e", ".") {
		case "..":
			kept, dropped = kept[:max(len(kept)-1, 0)], true
		case ".", "":
			dropped = true
		default:
			kept, dropped = append(kept, slash+name), false
		}
	}
	if dropped {
		kept = append(kept, "/")
	}
	return strings.Join(kept, "")
}
