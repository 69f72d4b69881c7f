package hostnet

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/hostnet/firewall"
	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// askEvery leaves a component time for a rewrite before the next request.
const askEvery = 3 * time.Second

// Table is an nftables table that one component writes.
type Table struct {
	Name      ruleset.Table
	Chain     string // has rules whenever the table exists
	Component string
	Wanted    func() bool // nil means always
	Rewrite   func()      // asks the component to write all of the table, and does not wait
	// Changed is told of every commit that looks like atoll's own, since a person may run the bundled nft too. The
	// component then compares the table with its rules. Changed may be nil, and must not wait.
	Changed func()
}

// IP names a table of family ip.
func IP(name string) ruleset.Table { return ruleset.Table{Family: unix.NFPROTO_IPV4, Name: name} }

// Inet names a table of family inet.
func Inet(name string) ruleset.Table { return ruleset.Table{Family: unix.NFPROTO_INET, Name: name} }

// writes sums up the commits to a table since the last check.
type writes struct {
	own     bool
	foreign ruleset.Change
	program string // of the last foreign commit
	lost    bool
}

func nft(ctx context.Context, script string) error {
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	if err != nil {
		first, _, _ := bytes.Cut(out, []byte("\n"))
		return fmt.Errorf("nft: %w: %s", err, first)
	}
	return nil
}

func deleteTable(ctx context.Context, t ruleset.Table) error {
	return nft(ctx, fmt.Sprintf("add table %s\ndelete table %[1]s\n", t))
}

// markerTable exists only inside one transaction, from which the Keeper learns the process name of atoll's nft.
const markerTable = "atoll-marker"

func (k *Keeper) watchTables(ctx context.Context, g *errgroup.Group) error {
	conn, err := ruleset.Open()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, conn.Close)
	if err := conn.Subscribe(); err != nil {
		return err
	}
	tables := []ruleset.Table{IP(hostPortTable)}
	for _, t := range k.cfg.Tables {
		tables = append(tables, t.Name)
	}
	g.Go(func() error { return conn.Follow(func(c ruleset.Commit) { k.committed(c, tables) }) })
	return deleteTable(ctx, Inet(markerTable))
}

func (k *Keeper) committed(c ruleset.Commit, own []ruleset.Table) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if c.Tables[Inet(markerTable)] != 0 && k.ownNFT == "" {
		k.ownNFT = c.Program
	}
	lost := c.Lost && time.Since(k.lost) >= sweepEvery // a rewrite may overflow the buffer again
	if c.Lost {
		k.lost = time.Now()
		k.notify(onOwnTables | onHostTables)
	}
	for _, table := range own {
		w, change := k.writes[table], c.Tables[table]
		switch {
		case c.Lost:
			w.own, w.lost = true, w.lost || lost
		case change == 0:
			continue
		case c.Program == k.ownNFT || k.ownNFT == "":
			w.own = true
		default:
			w.foreign, w.program = max(w.foreign, change), c.Program
		}
		k.writes[table] = w
		k.notify(onOwnTables)
	}
	for table, change := range c.Tables {
		if firewall.OfHost(table) && change > ruleset.Elements {
			k.notify(onHostTables)
		}
	}
}

func (k *Keeper) takeWrites(t ruleset.Table) writes {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer delete(k.writes, t)
	return k.writes[t]
}

// tableKeeper has a damaged table rewritten by its component.
type tableKeeper struct {
	Table
	rules  *ruleset.Conn
	writes func(ruleset.Table) writes

	watched bool   // false until the first check, before which commits may have been missed
	written bool   // kube-proxy is ready before its first write
	damage  string // empty while the table is sound
	rebuild bool   // a rewrite would leave a foreign chain, policy or type in place
	asked   time.Time
}

func (t *tableKeeper) repair(ctx context.Context) ([]string, error) {
	w := t.writes(t.Name)
	if t.Changed != nil && (w.own || !t.watched) {
		t.Changed()
	}
	t.watched = true
	if w.foreign != 0 {
		t.damage, t.asked = "changed by "+w.program, time.Time{}
		t.rebuild = t.rebuild || w.foreign == ruleset.Structure
	} else if w.lost {
		t.Rewrite()
	}
	wanted := t.Wanted == nil || t.Wanted()
	filled, err := t.rules.HasRules(t.Name, t.Chain)
	if err != nil {
		return nil, err
	}
	t.written = t.written || filled || w.own
	switch {
	case !wanted && !filled && !t.rebuild:
		t.damage = ""
	case t.damage == "" && !filled && t.written:
		t.damage, t.asked = "emptied", time.Time{}
	case t.damage != "" && filled && w.own && !t.asked.IsZero():
		repaired := fmt.Sprintf("table %s, which was %s", t.Name, t.damage)
		t.damage = ""
		return []string{repaired}, nil
	}
	if t.damage == "" {
		return nil, nil
	}
	if t.rebuild {
		if err := deleteTable(ctx, t.Name); err != nil {
			return nil, fmt.Errorf("replace table %s, which was %s: %w", t.Name, t.damage, err)
		}
		t.rebuild = false
	}
	if time.Since(t.asked) >= askEvery {
		t.asked = time.Now()
		t.Rewrite()
	}
	return nil, remedy.Wrap(fmt.Errorf("table %s was %s", t.Name, t.damage),
		"see what atoll's log says about %s, and %s", t.Component, findCause)
}
