package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/tests/bench/gauge"
)

// series is one figure of all rounds.
type series []float64

func (s series) text(decimals int) string {
	if len(s) == 1 {
		return fmt.Sprintf("%.*f", decimals, s[0])
	}
	slices.Sort(s)
	return fmt.Sprintf("%.*f (%.*f to %.*f)", decimals, s[len(s)/2], decimals, s[0], decimals, s[len(s)-1])
}

func (b *bench) enrol(ctx context.Context) error {
	took, err := b.sim.await(ctx, time.Now(), "online all", "")
	if err == nil {
		err = b.awaitQuiet(ctx)
	}
	switch {
	case err != nil:
	case b.pause: // the machine may have been busy, so the time says nothing
		fmt.Fprintln(os.Stderr, "All sites are connected. Press Enter to go on.")
		_, err = bufio.NewReader(os.Stdin).ReadString('\n')
	case b.seed:
		b.say(fmt.Sprintf("all connected, %d started a second, s", b.startPerSecond), "", "%.0f", took)
	default:
		b.say(fmt.Sprintf("all enrolled and connected, %d started a second, s", b.startPerSecond), "", "%.0f", took)
	}
	return err
}

// cost is that of a release; times are in seconds from the beginning of its push.
type cost struct {
	push, active, cpu, simCPU float64
	last                      float64 // until the last site has activated; active is for 99 %
	firstCPU, postgresCPU     float64 // with replicas; cpu is that of all
	logMB, transactions       float64 // of PostgreSQL
	traffic
}

func (b *bench) cpuSeconds() (sum float64) {
	for _, h := range b.hubs {
		sum += h.cpuSeconds()
	}
	return sum
}

// release pushes what is in the working copy, and waits until all sites run it.
func (b *bench) release(ctx context.Context) (cost, error) {
	return b.releaseAfter(ctx, func() error { return nil })
}

// releaseAfter is release with a step that comes just before the push, and counts towards its time.
func (b *bench) releaseAfter(ctx context.Context, step func() error) (c cost, err error) {
	b.releases++
	name := fmt.Sprintf("r-%06d", b.releases)
	_, err = takeTraffic(ctx, b.sites)
	if err = errors.Join(err, b.repo.commit(ctx), b.sim.collect(ctx)); err != nil {
		return c, err
	}
	before, err := b.postgres.writes(ctx)
	if err != nil {
		return c, err
	}
	stop := profiler{b.profiles, b.hub.address, b.repo.token}.during(ctx, name)
	defer func() { err = errors.Join(err, stop()) }()
	cpu, simCPU, firstCPU, postgresCPU := b.cpuSeconds(), b.sim.cpuSeconds(), b.hub.cpuSeconds(), b.postgres.cpuSeconds()
	began := time.Now()
	err = step()
	if err != nil {
		return c, err
	}
	if err := b.repo.git(ctx, "push", "-q", "hub", "main"); err != nil {
		return c, err
	}
	c.push = time.Since(began).Seconds()
	if c.active, err = b.sim.await(ctx, began, "active by 99%", name); err != nil {
		return c, err
	}
	if c.last, err = b.sim.await(ctx, began, "active by all", name); err != nil {
		return c, err
	}
	if err := wait(ctx, 3*time.Second); err != nil { // the last acknowledgements, and the hub's counting
		return c, err
	}
	c.cpu, c.simCPU = b.cpuSeconds()-cpu, b.sim.cpuSeconds()-simCPU
	c.firstCPU, c.postgresCPU = b.hub.cpuSeconds()-firstCPU, b.postgres.cpuSeconds()-postgresCPU
	after, err := b.postgres.writes(ctx)
	if err != nil {
		return c, err
	}
	c.logMB, c.transactions = float64(after.logBytes-before.logBytes)/1e6, float64(after.transactions-before.transactions)
	c.traffic, err = takeTraffic(ctx, b.sites)
	return c, err
}

func (b *bench) firstPush(ctx context.Context) error {
	c, err := b.release(ctx)
	if err != nil {
		return err
	}
	b.say("push of all apps to 99 % activated, s", b.mark("60"), "%.1f", c.active)
	b.say("of that `git push`, s", "", "%.1f", c.push)
	b.say("the hub's CPU time for it, s", "", "%.1f", c.cpu)
	b.say("the simulator's CPU time, s", "", "%.1f", c.simCPU)
	b.sayShares(c)
	b.say("bytes to a site", "", "%.0f", c.down)
	b.say("bytes from a site", "", "%.0f", c.up)
	b.say("bytes both ways, with TCP and IP", "", "%.0f", c.packets)
	return nil
}

func (b *bench) bumps(ctx context.Context) error {
	var active, push, cpu, perSite, simCPU, down, up, packets series
	var costs []cost
	for round := range b.rounds {
		if err := b.repo.write(round%b.apps, fmt.Sprintf("1.%d.0", b.releases)); err != nil {
			return err
		}
		c, err := b.release(ctx)
		if err != nil {
			return err
		}
		active, push, cpu = append(active, c.active), append(push, c.push), append(cpu, c.cpu)
		perSite, simCPU, costs = append(perSite, 1000*c.cpu/float64(b.sites)), append(simCPU, c.simCPU), append(costs, c)
		down, up, packets = append(down, c.down), append(up, c.up), append(packets, c.packets)
	}
	b.say("one image changed: push to 99 % activated, s", b.mark("15"), "%s", active.text(1))
	b.say("of that `git push`, s", "", "%s", push.text(1))
	b.say("the hub's CPU time for it, s", "", "%s", cpu.text(1))
	b.say("the simulator's CPU time, s", "", "%s", simCPU.text(1))
	b.say("the hub's CPU for each site, ms", "", "%s", perSite.text(2))
	b.sayShares(costs...)
	b.say("bytes to a site for it, with TLS and the answer to its report", "400", "%s", down.text(0))
	b.say("bytes from a site", "", "%s", up.text(0))
	b.say("bytes both ways, with TCP and IP", "", "%s", packets.text(0))
	return nil
}

// sayShares adds the rows that only replicas have.
func (b *bench) sayShares(costs ...cost) {
	if b.postgres == nil {
		return
	}
	var firstCPU, postgresCPU, logMB, transactions series
	for _, c := range costs {
		firstCPU, postgresCPU = append(firstCPU, c.firstCPU), append(postgresCPU, c.postgresCPU)
		logMB, transactions = append(logMB, c.logMB), append(transactions, c.transactions)
	}
	b.say("the leader's share of the hub's CPU time, s", "", "%s", firstCPU.text(1))
	b.say("PostgreSQL's CPU time, s", "", "%s", postgresCPU.text(1))
	b.say("PostgreSQL's write-ahead log, MB", "", "%s", logMB.text(0))
	b.say("PostgreSQL's writing transactions", "", "%s", transactions.text(0))
}

func (b *bench) list(ctx context.Context) error {
	const command = "kubectl get sites"
	var took series
	for range b.rounds {
		began := time.Now()
		out, err := b.hub.client(ctx, b.atoll, strings.Fields(command)...)
		if err != nil {
			return err
		}
		if rows := strings.Count(out, "\n") - 1; rows != b.sites {
			return fmt.Errorf("kubectl lists %d of %d sites", rows, b.sites)
		}
		took = append(took, time.Since(began).Seconds())
	}
	b.say("`"+command+"`, s", b.mark("1"), "%s", took.text(2))
	return nil
}

func (b *bench) storms(ctx context.Context) error {
	if b.kills == 0 {
		return nil
	}
	var ready, back series
	for range b.kills {
		killed := time.Now()
		if err := errors.Join(b.hub.kill(), b.hub.start(ctx)); err != nil {
			return err
		}
		ready = append(ready, time.Since(killed).Seconds())
		took, err := b.sim.await(ctx, killed, "online all", "")
		if err != nil {
			return err
		}
		back = append(back, took)
	}
	what := "the hub"
	if b.postgres != nil {
		what = "the first replica"
	}
	b.say(what+" killed, to ready again, s", "", "%s", ready.text(1))
	b.say("the same, to all sites back, s", "60", "%s", back.text(1))
	return nil
}

// rest counts in three stretches, because sites learn how seldom to ping. Each is as long as the longest pause.
func (b *bench) rest(ctx context.Context) error {
	if !b.idle {
		return nil
	}
	const stretch = channel.KeepaliveMax
	if _, err := takeTraffic(ctx, b.sites); err != nil {
		return err
	}
	began, cpu := time.Now(), b.cpuSeconds()
	for _, nth := range []string{"first", "second", "third"} {
		if err := wait(ctx, stretch); err != nil {
			return err
		}
		t, err := takeTraffic(ctx, b.sites)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("an idle site, both ways with TCP and IP, in its %s %.0f minutes", nth, stretch.Minutes())
		b.say(what+", MB a day", "0.4", "%.3f", t.packets*24/stretch.Hours()/1e6)
	}
	b.say("the hub's CPU meanwhile, % of one core", "", "%.1f", 100*(b.cpuSeconds()-cpu)/time.Since(began).Seconds())
	return nil
}

func (b *bench) sizes(ctx context.Context) error {
	size, err := b.databaseBytes(ctx)
	if err != nil {
		return err
	}
	if b.postgres != nil {
		b.say("the whole database, bytes a site and app", "", "%d", size/int64(b.sites*b.apps))
	} else {
		b.say("the hub's database of sites with its log, bytes a site and app", "300", "%d", size/int64(b.sites*b.apps))
	}
	for i, h := range b.hubs {
		now, _, err := gauge.Memory(h.cmd.Process.Pid)
		if err != nil {
			return err
		}
		most, err := h.peakMiB()
		if err != nil {
			return err
		}
		whose := "the hub's"
		if b.postgres != nil {
			whose = fmt.Sprintf("replica %d:", i+1)
		}
		b.say(whose+" memory at the end (Pss), MiB", b.mark("750"), "%.0f", now)
		b.say(whose+" peak memory (resident), MiB", b.mark("750"), "%.0f", most)
	}
	return nil
}

func (b *bench) databaseBytes(ctx context.Context) (size int64, err error) {
	if b.postgres != nil {
		return b.postgres.sizeBytes(ctx)
	}
	for _, name := range []string{"sites.db", "sites.db-wal"} {
		info, err := os.Stat(filepath.Join(b.hub.dir, name))
		if err != nil {
			return 0, err
		}
		size += info.Size()
	}
	return size, nil
}
