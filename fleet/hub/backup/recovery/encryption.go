package recovery

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// warn notes how the target falls short of the site that was lost. Plain disks are no reason to refuse: a shop may have
// to trade on whatever machines are at hand.
func (r *record) warn(target site, appsRun bool) {
	r.Warnings, r.PlainServers = differences(r.OldSettings, target, appsRun), nil
	if r.Encrypted && len(target.plainServers) > 0 {
		r.PlainServers = target.plainServers
		r.Warnings = append(r.Warnings, fmt.Sprintf("the disks of %s were encrypted, and the %s puts its volumes and secrets on plain disks at %s (%s); "+
			"only a blank node can be encrypted", r.Site, r.Kind, r.To, prose.Some(r.PlainServers, 5)))
	}
}

// nodesDigest tells a site's nodes from blank ones with the same names. It is empty without a server.
func nodesDigest(nodes []api.SiteNode) wire.Digest {
	if !slices.ContainsFunc(nodes, func(n api.SiteNode) bool { return n.Role == "server" }) {
		return ""
	}
	var text []byte
	for i := range nodes {
		n := &nodes[i]
		text = fmt.Appendln(text, n.Name, n.Encryption, n.DiskID)
		if n.Since != nil {
			text = fmt.Appendln(text, n.Since.Unix())
		}
	}
	return wire.DigestOf(text)
}

// encryptedData returns a site's Status.EncryptedData. An entry outlives its recovery, as the data does, until a host
// has deleted its copy.
func encryptedData(records []*record, row *api.Site) []string {
	names := slices.Clone(row.Status.EncryptedData)
	for _, r := range records {
		switch {
		case r.To == row.Name && r.Encrypted && (r.Phase == hubapi.Restoring || r.arrived()):
			names = append(names, r.Site)
		case r.From == row.Name && r.Removed:
			names = slices.DeleteFunc(names, func(name string) bool { return name == r.Site })
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
