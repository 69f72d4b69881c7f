package uplink

import (
	"fmt"
	"net/netip"
	"path"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
)

// Path is how a connection reaches the hub. A field is empty while it is unknown.
type Path struct {
	Address   string // as the hub sees it
	Interface string
}

// State is the link in use and what it pauses. The zero value is a site without spec.uplink.
type State struct {
	Link                  wire.Uplink
	Images, Backups, Logs bool // paused
}

// Report returns the state for the hub, or nil if there is nothing to say.
func (s State) Report() *wire.Uplink {
	if s == (State{}) {
		return nil
	}
	return &s.Link
}

// Assess decides whether a path is the backup link. spec may be nil.
func Assess(spec *settings.Uplink, p Path) State {
	if spec == nil {
		return State{}
	}
	s := State{Link: wire.Uplink{Address: p.Address, Interface: p.Interface}}
	why := whyMetered(spec, p)
	if why == "" {
		return s
	}
	var paused []string
	pause := func(what string, allowed bool) bool {
		if !allowed {
			paused = append(paused, what)
		}
		return !allowed
	}
	s.Images = pause("image and binary downloads", spec.Allow.Images)
	s.Backups = pause("backups", spec.Allow.Backups)
	s.Logs = pause("logs", spec.Allow.Logs)
	effect := "spec.uplink.allow lets all transfers continue"
	if len(paused) > 0 {
		effect = prose.List(paused) + " are paused"
	}
	s.Link.Metered, s.Link.Message = true, fmt.Sprintf("the site is on its backup link (%s): %s", why, effect)
	return s
}

func whyMetered(spec *settings.Uplink, p Path) string {
	matches := func(pattern string) bool { ok, _ := path.Match(pattern, p.Interface); return ok } // patterns are validated
	if p.Interface != "" && slices.ContainsFunc(spec.MeteredInterfaces.Items(), matches) {
		return "interface " + p.Interface
	}
	addr, err := netip.ParseAddr(p.Address)
	if err != nil {
		return ""
	}
	contains := func(text string) bool { r, err := settings.ParseRange(text); return err == nil && r.Contains(addr) }
	// A main address wins, because a carrier's range may include its fixed lines.
	switch main := spec.MainAddresses.Items(); {
	case slices.ContainsFunc(main, contains):
		return ""
	case slices.ContainsFunc(spec.MeteredAddresses.Items(), contains):
		return "the hub sees " + p.Address + ", which is in meteredAddresses"
	case len(main) > 0:
		return "the hub sees " + p.Address + ", which is not in mainAddresses"
	}
	return ""
}
