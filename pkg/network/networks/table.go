package networks

import (
	"context"
	"fmt"
	"slices"

	"sigs.k8s.io/knftables"
)

// table runs nft only when the rules change, or to verify them. The zero value knows nothing of the kernel's state.
type table struct {
	nft     knftables.Interface
	written string // the fingerprint of what this process wrote last
	found   bool   // an earlier process has left rules that depend on the API
}

func (t *table) open() (err error) {
	if t.nft == nil {
		if t.nft, err = knftables.New(knftables.InetFamily, TableName); err != nil {
			t.nft = nil
			return fmt.Errorf("open nftables: %w", err)
		}
	}
	return nil
}

func (t *table) write(ctx context.Context, chains []chain, verify bool) error {
	want := fingerprint(chains)
	if t.written == want && (!verify || len(chains) == 0) {
		return nil
	}
	if err := t.open(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if t.written == want && t.intact(ctx, chains) {
		return nil
	}
	t.written = ""
	tx := t.nft.NewTransaction()
	replace(tx, chains)
	if err := t.nft.Run(ctx, tx); err != nil {
		return fmt.Errorf("write nftables table %s: %w", TableName, err)
	}
	t.written = want
	return nil
}

func (t *table) intact(ctx context.Context, chains []chain) bool {
	rules, err := t.nft.ListRules(ctx, "")
	count := 0
	for _, c := range chains {
		count += len(c.rules)
	}
	return err == nil && len(rules) == count &&
		!slices.ContainsFunc(rules, func(r *knftables.Rule) bool { return r.Comment == nil || *r.Comment != t.written })
}

// writeIfMissing keeps the rules for networks or the guard that an earlier process has left.
func (t *table) writeIfMissing(ctx context.Context, chains []chain) error {
	if t.written != "" {
		return t.write(ctx, chains, false)
	}
	if t.found {
		return nil
	}
	if err := t.open(); err != nil {
		return err
	}
	listing, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	rules, err := t.nft.ListRules(listing, string(knftables.InputHook))
	if err != nil && !knftables.IsNotFound(err) {
		return fmt.Errorf("read nftables table %s: %w", TableName, err)
	}
	if t.found = len(rules) > 0; t.found {
		return nil
	}
	return t.write(ctx, chains, false)
}
