package ruleset

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Change says what a transaction did to a table. Each value includes the lower ones.
type Change uint8

// The changes.
const (
	Elements  Change = iota + 1 // of sets and maps
	Content                     // rules were changed, or anything was deleted
	Structure                   // chains or sets were created or redefined
)

// Commit is one transaction.
type Commit struct {
	Program string // the name of the process that sent it
	Tables  map[Table]Change
	Lost    bool // the kernel has dropped notifications, so any table may have changed
}

// bufferBytes is only a limit. It holds the notifications of a full rewrite of some thousand Services.
const bufferBytes = 16 << 20

// Subscribe makes the connection receive commits. It can no longer be used for reading rules.
func (c *Conn) Subscribe() error {
	if err := errors.Join(c.conn.SetReadBuffer(bufferBytes), c.conn.JoinGroup(unix.NFNLGRP_NFTABLES)); err != nil {
		return fmt.Errorf("follow nftables: %w", err)
	}
	return nil
}

// Follow calls seen for each commit, until the connection fails or is closed.
func (c *Conn) Follow(seen func(Commit)) error {
	tables := map[Table]Change{}
	for {
		messages, err := c.conn.Receive()
		if errors.Is(err, unix.ENOBUFS) {
			clear(tables)
			seen(Commit{Lost: true})
		} else if err != nil {
			return fmt.Errorf("follow nftables: %w", err)
		}
		for _, m := range messages {
			o, change := parse(m), Content
			switch m.Header.Type & 0xff {
			case unix.NFT_MSG_NEWGEN:
				seen(Commit{Program: o.Text(unix.NFTA_GEN_PROC_NAME), Tables: tables})
				tables = map[Table]Change{}
				continue
			case unix.NFT_MSG_NEWSETELEM, unix.NFT_MSG_DELSETELEM:
				change = Elements
			case unix.NFT_MSG_NEWCHAIN:
				change = Structure
			case unix.NFT_MSG_NEWSET:
				if o.Number(unix.NFTA_SET_FLAGS)&unix.NFT_SET_ANONYMOUS == 0 {
					change = Structure
				}
			case unix.NFT_MSG_NEWOBJ: // also sent outside transactions, when a quota runs out
				continue
			}
			if o.table.SeesIPv4() {
				tables[o.table] = max(tables[o.table], change)
			}
		}
	}
}
