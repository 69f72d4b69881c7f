package statustext

import (
	"fmt"
	"strings"
)

const (
	haltMark   = "halted "
	regionMark = "in region "
)

// Halt is the message of a halted rollout. The hub also stores it as the reason of the hold that it sets.
type Halt struct {
	Where  string // such as "in wave canary"
	Detail string // such as "1 of 2 sites that answered failed"
}

// Format returns the message.
func (h Halt) Format() string { return haltMark + h.Account() }

// Account returns the message without its first word, for a sentence that already says "halted".
func (h Halt) Account() string {
	if h.Detail == "" {
		return h.Where
	}
	return h.Where + ": " + h.Detail
}

// InRegion reports whether the halt is from RegionHalt.
func (h Halt) InRegion() bool { return strings.HasPrefix(h.Where, regionMark) }

// RegionHalt is the halt of a parent's rollout for a region's halted or undone rollout with the given message.
func RegionHalt(region, rollout, message string) Halt {
	state, _, _ := strings.Cut(message, ": ") // the counts would go stale in the hold's reason
	return Halt{Where: fmt.Sprintf("%s%s, where %s is %s", regionMark, region, rollout, state)}
}

// ParseHalt reads a rollout's message, and reports whether the message is that of a halt.
func ParseHalt(message string) (Halt, bool) {
	account, found := strings.CutPrefix(message, haltMark)
	if !found {
		return Halt{}, false
	}
	if where, detail, _ := strings.Cut(account, ": "); detail != "" {
		return Halt{Where: where, Detail: detail}, true
	}
	return Halt{Where: account}, true
}

// HubHalt reads the reason of a hold, and reports whether the hub has set the hold. user is who last steered the
// rollout, if anybody: a user's reason is free text, and may begin like the hub's.
func HubHalt(reason, user string) (Halt, bool) {
	if user != "" {
		return Halt{}, false
	}
	return ParseHalt(reason)
}
