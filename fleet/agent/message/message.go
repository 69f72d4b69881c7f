// Package message builds the one-line texts of a status.
package message

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Join joins the parts of a status that are not empty.
func Join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// Shorten makes one line of an error of the API, without what only its authors want to read.
func Shorten(err error) string {
	text := team.Explain(err.Error())
	for _, noise := range []string{" dry-run failed", "admission webhook ", "Internal error occurred: "} {
		text = strings.ReplaceAll(text, noise, "")
	}
	return wire.OneLine(text)
}
