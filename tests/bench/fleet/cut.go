package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

// cutRules lose every packet on arrival, so that neither end gets an error.
const cutRules = `table inet cut {
	chain input {
		type filter hook input priority 0
		tcp sport ` + hubPort + ` drop
		tcp dport ` + hubPort + ` drop
	}
}`

func nft(ctx context.Context, command string) error {
	out, err := exec.CommandContext(ctx, "nft", command).CombinedOutput()
	if err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// cutUplinks cuts off all sites, and ends the cut at the moment of a push.
func (b *bench) cutUplinks(ctx context.Context) error {
	if b.cut == 0 {
		return nil
	}
	err := nft(ctx, cutRules)
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "All uplinks are cut for %s. The machine has to be idle only afterwards.\n", b.cut)
	err = wait(ctx, b.cut)
	if err == nil {
		err = gauge.AwaitQuietBelow(ctx, 0.25) // the simulator keeps dialling
	}
	if err == nil {
		err = b.repo.write(0, fmt.Sprintf("1.%d.0", b.releases))
	}
	if err != nil {
		return err
	}
	c, err := b.releaseAfter(ctx, func() error { return nft(ctx, "delete table inet cut") })
	if err != nil {
		return err
	}
	b.say(fmt.Sprintf("all uplinks return after %.0f minutes, to 99 %% activated, s", b.cut.Minutes()), "60", "%.1f", c.active)
	b.say("the same, to the last site, s", "60", "%.1f", c.last)
	b.say("the hub's CPU time for it, s", "", "%.1f", c.cpu)
	return nil
}
