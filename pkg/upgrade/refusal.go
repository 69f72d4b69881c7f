package upgrade

import (
	"errors"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// StagedPrefix begins the file name of a binary that a node asks for its version before an upgrade.
const StagedPrefix = ".staged-"

const (
	refusalPrefix   = "the upgrade is refused: "
	remedySeparator = "; to go on, "
)

// Refusal is why a working binary must not run on a node, as one line. The line includes the remedy, because only text
// reaches other nodes and the hub. A Refusal is final, as ErrNotIt is.
//
// A staged binary refuses by printing the line in place of its version, which all releases take for a failure.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// Is reports whether target is ErrNotIt.
func (Refusal) Is(target error) bool { return target == ErrNotIt }

// Refuse turns err into a Refusal. It returns nil for nil.
func Refuse(err error) error {
	if err == nil {
		return nil
	}
	text := refusalPrefix + err.Error()
	if all := remedy.All(err); len(all) > 0 {
		text += remedySeparator + strings.Join(all, "; ")
	}
	return Refusal(strings.ReplaceAll(text, "\n", "; "))
}

// ParseRefusal returns the cause and the remedy of a text that ends in a Refusal, and nil for any other text.
func ParseRefusal(text string) error {
	if !strings.Contains(text, refusalPrefix) {
		return nil
	}
	cause, try, found := strings.Cut(text, remedySeparator)
	if !found {
		return errors.New(cause)
	}
	return remedy.Wrap(errors.New(cause), "%s", try)
}
