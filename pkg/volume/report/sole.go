package report

import (
	"slices"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// SoleCopies names the volumes that have a copy on a node, and no current copy elsewhere.
func SoleCopies(volumes []api.Volume, node string) (names []string) {
	for _, v := range volumes {
		placed := slices.ContainsFunc(v.Copies, func(c api.Copy) bool { return c.Node == node })
		elsewhere := slices.ContainsFunc(v.Copies, func(c api.Copy) bool { return c.Node != node && c.State == api.Current })
		if placed && !elsewhere && !v.Lost && v.State != api.Filling {
			name := NameOf(v)
			if v.TiedTo != "" { // the callers advise waiting for a second copy
				name += " (which never gets a second: back it up, and restore it afterwards)"
			}
			names = append(names, name)
		}
	}
	return names
}
