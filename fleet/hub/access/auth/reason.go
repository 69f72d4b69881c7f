package auth

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

const maxReasonRunes = 500

// Reason checks a user's reason for an audited action, and returns it as one line.
func Reason(text string) (string, error) {
	reason := strings.TrimSpace(wire.OneLine(text))
	if reason == "" || utf8.RuneCountInString(text) > maxReasonRunes {
		return "", remedy.Wrap(fmt.Errorf("this needs a reason of 1 to %d characters, for the audit log", maxReasonRunes), "say why, in a few words")
	}
	return reason, nil
}
