package formation

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/forming"
)

// ErrTwoGroups tells that servers of one site run as two groups, each with data of its own.
var ErrTwoGroups = errors.New("split brain")

const (
	besideFor   = 30 * time.Second // an answer counts: they are asked again all the time
	besideAfter = 20 * time.Second // boxes that only come back to join have done so by then
	surveyFor   = 5 * time.Second  // one that is off is given up after two, and a busy one must be heard
)

// rejoin tells what to run on a server that is to give way.
func rejoin() string {
	return "run `" + config.InstalledService(config.ServiceFile).WhileStopped("atoll member rejoin --yes") + "`"
}

// otherGroups are the members of other groups with the token of this site that answered lately; none for a box that is no member itself.
func (b *Box) otherGroups() (others []seen) {
	b.mu.Lock()
	defer b.mu.Unlock()
	own := b.record.Group()
	for _, v := range b.views {
		if own != 0 && v.Group() != 0 && v.Group() != own && time.Since(v.at) < besideFor {
			others = append(others, v)
		}
	}
	return others
}

// beside tells of another group of this site. Neither ends by itself: a person has to say whose data the site goes on with.
func (b *Box) beside() error {
	others := slices.DeleteFunc(b.otherGroups(), func(v seen) bool { return b.visits(v) || time.Since(v.since) < besideAfter })
	if len(others) == 0 {
		return nil
	}
	where := "the servers of the cluster to discard"
	switch ours := b.standing(); {
	case slices.ContainsFunc(others, func(v seen) bool { return !v.proven }): // blank boxes have formed a site while the one with the data was off: which is which?
	case ours.Voters < 2 && slices.ContainsFunc(others, func(v seen) bool { return v.Lives && v.Voters > 1 }):
		where = "this server"
	case ours.Lives && ours.Voters > 1 && !slices.ContainsFunc(others, func(v seen) bool { return v.Voters > 1 }):
		where = "each of those"
	}
	return remedy.Wrap(fmt.Errorf("%w: this site has a second datastore cluster, with its own data, on %s", ErrTwoGroups, b.nameAll(others)),
		"on %s %s: it joins the others, and its own data is kept aside", where, rejoin())
}

// visits tells whether a member of another group may be of another shop. Those that were set up with the token of one group share it, and a box of one may be plugged
// in at another.
func (b *Box) visits(v seen) bool { return !v.proven && b.Token.Shared() }

// Visitors tells a member of servers that may be of another shop, or that it is the one that is; nil when there are none. It does nothing to either site.
func (b *Box) Visitors() error {
	others := slices.DeleteFunc(b.otherGroups(), func(v seen) bool { return !b.visits(v) || time.Since(v.since) < besideAfter })
	if len(others) == 0 {
		return nil
	}
	theirs := 0
	for _, v := range others {
		theirs = max(theirs, weight(v.Lives, v.Voters))
	}
	standing := b.standing()
	ours, which := weight(standing.Lives, standing.Voters), "one of the two"
	switch {
	case ours < theirs:
		which = "this server"
	case ours > theirs:
		which = b.nameAll(others)
	}
	return remedy.Wrap(fmt.Errorf("another site that has the same token is on this network: %s", b.nameAll(others)),
		"if %s came here from another shop, %s there, and nowhere else: it joins the others as a new node, and its own data is kept aside", which, rejoin())
}

// weight tells a site that runs from a box that was taken out of one: that has no majority, or was alone.
func weight(lives bool, voters int) int {
	if !lives {
		return 0
	}
	return min(voters, 2)
}

func (b *Box) nameAll(boxes []seen) string {
	var names []string
	for _, v := range boxes {
		at := v.from
		if at.IsLinkLocalUnicast() { // it was heard over IPv6 first; people know the other one
			places := b.dir.places(v.Box)
			if i := slices.IndexFunc(places, func(p netip.AddrPort) bool { return !p.Addr().IsLinkLocalUnicast() }); i >= 0 {
				at = places[i].Addr()
			}
		}
		names = append(names, fmt.Sprintf("%s (%s)", printable(v.Name), at))
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}

// Met are the boxes of one group that a Survey has met.
type Met struct {
	Names string   // for people, with their addresses; empty when there are none
	Boxes []string // fingerprints
	Lives bool     // one says that its group goes on, or that it has put this box out
	// Most is the last entry that one of them has, and With which one that is.
	Most forming.Entry
	With string
}

// Around are the servers that a Survey has met.
type Around struct {
	Same     Met // of the group of this box
	Others   Met // of other groups of its site
	Visitors Met // of groups that have shown no more than its token
}

func (b *Box) metAll(boxes []seen) Met {
	m := Met{Names: b.nameAll(boxes)}
	for _, v := range boxes {
		m.Boxes, m.Lives = append(m.Boxes, v.Box), m.Lives || v.Lives || v.Removed
		if v.Has.After(m.Most) {
			m.Most, m.With = v.Has, b.nameAll([]seen{v})
		}
	}
	return m
}

// Survey looks for other servers while the server of this box does not run. An error tells that it was stopped before it had looked for long enough.
func (b *Box) Survey(asked context.Context) (Around, error) {
	ctx, cancel := context.WithTimeout(asked, surveyFor)
	defer cancel()
	shouting := make(chan struct{})
	go func() {
		defer close(shouting)
		if err := b.lan.Run(ctx, func() {}); err != nil {
			b.log.Warn("other servers are asked where they were only", "err", err)
		}
	}()
	defer func() { <-shouting }()
	for ctx.Err() == nil {
		b.askEverybody(ctx)
		select {
		case <-time.After(surveyFor / 8):
		case <-ctx.Done():
		}
	}
	b.http.close()
	if asked.Err() != nil {
		return Around{}, fmt.Errorf("look for the other servers: %w", asked.Err())
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var same, others, visitors []seen
	for _, v := range b.views {
		switch group := v.Group(); {
		case group == 0:
		case group == b.record.Group():
			same = append(same, v)
		case v.proven:
			others = append(others, v)
		default:
			visitors = append(visitors, v)
		}
	}
	return Around{Same: b.metAll(same), Others: b.metAll(others), Visitors: b.metAll(visitors)}, nil
}
