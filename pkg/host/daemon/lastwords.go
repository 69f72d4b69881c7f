package daemon

import (
	"regexp"
	"strings"
)

// crash matches the line with which the Go runtime names the cause of a crash, above the stack trace.
var crash = regexp.MustCompile(`(?m)^(panic: |fatal error: |SIG[A-Z]+: ).*`)

// LastWords returns the line of a Go program's output that says why it has ended: the cause of a crash, or else the
// last line.
func LastWords(output string) string {
	if cause := crash.FindString(output); cause != "" {
		return cause
	}
	output = strings.TrimSpace(output)
	return output[strings.LastIndexByte(output, '\n')+1:]
}
