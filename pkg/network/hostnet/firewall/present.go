package firewall

import (
	"slices"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// Present names the host's tables that may drop packets, whether or not they certainly do. What cannot be read is
// left out.
func (c Config) Present() (names []string) {
	if conn, err := ruleset.Open(); err == nil {
		defer conn.Close()
		tables, _ := read(conn)
		for _, t := range tables {
			filters := func(base ruleset.BaseChain) bool { return base.Drops || len(t.chains[base.Name]) > 0 }
			if slices.ContainsFunc(t.bases, filters) {
				names = append(names, "table "+t.String())
			}
		}
	}
	if hasLegacyFilter() {
		names = append(names, legacyCommand)
	}
	return names
}
