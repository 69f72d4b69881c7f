package formation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/forming"
)

// unlike returns how this box differs from another one in a setting that all servers of a site must have alike; nil when nothing is known to
// differ. A box that is no member yet compares itself with those that it would join, or with those that it would form the site with; a member with
// the other members, by what they said last.
func (b *Box) unlike() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	member := b.record.Vote == forming.Committed
	running := false // a site that this box is not part of
	for _, v := range b.views {
		running = running || !member && v.Vote == forming.Committed && time.Since(v.at) < liveFor
	}
	var all []string
	for box, v := range b.views {
		if box == b.record.Box || member && v.Group() != b.record.Group() || !member && time.Since(v.at) >= liveFor || running && v.Vote != forming.Committed {
			continue
		}
		for name, theirs := range v.Alike {
			if ours, known := b.Alike[name]; known && ours != theirs {
				all = append(all, fmt.Sprintf("%s is %s on %s and %s here", name, orNotSet(theirs), printable(v.Name), orNotSet(ours)))
			}
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.Sort(all)
	return remedy.Wrap(fmt.Errorf("%s; all servers of a site need the same", strings.Join(all, ", ")),
		"use the same value on every server, on the command line or in /etc/atoll/config.yaml, then restart those you changed")
}

func orNotSet(value string) string {
	if value == "" {
		return "not set"
	}
	return printable(value)
}
