// Package nftable keeps an nftables table with fixed rules in the kernel.
//
// The kernel could tie the table to this process, but would then refuse to load a saved ruleset that names it, and
// with it the administrator's firewall. So a crash leaves the table behind, and its rules must be harmless then.
package nftable

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"

	"github.com/atollhq/atoll/internal/loop"
)

const checkEvery = 2 * time.Second

// Keep writes a table of family ip, writes it again whenever it is gone, and removes it when ctx ends. fill adds the
// chains and rules, and written is called after each write.
func Keep(ctx context.Context, name, comment string, fill func(*nftables.Conn, *nftables.Table) error, written func()) error {
	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	defer func() { _ = conn.CloseLasting() }() // the descriptor is released in any case
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: name, Comment: comment}
	remove := func() { conn.DelTable(conn.AddTable(table)) } // which needs no table to exist
	for first := true; first || loop.WaitUntil(ctx, nil, time.After(checkEvery)); first = false {
		if _, err := conn.ListTableOfFamily(name, table.Family); err == nil && !first {
			continue
		}
		remove()
		if err := errors.Join(fill(conn, conn.AddTable(table)), conn.Flush()); err != nil {
			return fmt.Errorf("write nftables table %s: %w", name, err)
		}
		written()
	}
	remove()
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", name, err)
	}
	return nil
}
