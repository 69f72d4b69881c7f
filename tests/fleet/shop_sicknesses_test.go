package fleet_test

import (
	"context"
	"errors"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/lab"
)

const megabytes = 1_000_000

// sickness is a way in which one server fails while the other two are well.
type sickness struct {
	// creeps is set if begin takes long, and the server is sick only when it returns.
	creeps bool

	name    string
	prepare func(*patient) // optional, while the shop is whole
	begin   func(*patient)
	// lasts is the shortest useful length of a sickness that comes in fits, or takes long to do harm.
	lasts time.Duration
	// names replaces the patient's name as what the hub must mention. One of the words suffices, and none is needed if
	// the list is empty.
	names func(*patient) []string
	// says is a pattern for the cause or the remedy that the verdict must give beside that name.
	says string

	// incurable means that no server can keep the shop open, because the fault is another device's.
	incurable bool
	// hearsNobody lets the patient mention the recovery of a last survivor, since it cannot know of the others.
	hearsNobody bool
	// deaf lets the patient put the virtual IP on its interface: it receives no question for it, and announces nothing.
	deaf bool
	// answers demands that `atoll status` works on the patient.
	answers bool
	// returnsAlone leaves the patient's taints for atoll to remove, when the patient is the database's node.
	returnsAlone bool
}

var (
	atollCommand      = regexp.MustCompile(`^atoll server`)
	containerdCommand = regexp.MustCompile(`^(\S* |\S*/)?containerd --config`)
	replicatorCommand = regexp.MustCompile(`^\S*atoll-replicator`)
)

// sicknesses begins with the one that returns alone, because every earlier sickness of a server doubles that wait.
func sicknesses() []sickness {
	drive := func(fault lab.DriveFault) func(*patient) { return func(p *patient) { p.setDrive(fault) } }
	freeze := func(command *regexp.Regexp) func(*patient) { return func(p *patient) { p.freeze(command) } }
	stutter := func(command *regexp.Regexp) func(*patient) {
		return func(p *patient) { p.stutter(func() (func() error, error) { return p.node.FreezeCommand(command) }) }
	}
	shape := func(shape lab.Shape) func(*patient) {
		return func(p *patient) { p.cause(p.node.ShapeLAN(shape), p.node.HealLAN) }
	}
	hog := func(kind string, bytesPerSecond int64) func(*patient) {
		return func(p *patient) {
			p.setDrive(lab.DriveFault{BytesPerSecond: bytesPerSecond})
			p.startHog(kind)
		}
	}
	powerOff := func(p *patient) { p.kill(p.node) }
	nothing := func(*patient) []string { return nil } // the sickness passes by itself, or harms no sale
	nodeOrPod := func(p *patient) []string { return []string{p.node.Hostname(), hogNamespace} }
	lossy, distant, narrow := lab.Quality{Loss: 0.3}, lab.Quality{Delay: 150 * time.Millisecond}, lab.Quality{MaxFrameBytes: 1300}
	return []sickness{
		{name: "disk-crawl", says: "disk is slow", begin: drive(lab.DriveFault{Flush: time.Second}), returnsAlone: true},
		{name: "disk-hang", says: "disk is slow or hangs", begin: drive(lab.DriveFault{Hang: true}), answers: true},
		{name: "disk-stutter", says: "disk is slow or hangs", begin: func(p *patient) { p.stutter(p.hangDrive) }},
		{name: "disk-slow", begin: drive(lab.DriveFault{Flush: 200 * time.Millisecond}), names: nothing},
		{name: "disk-errors", says: "returns errors", begin: func(p *patient) { p.setDrive(lab.DriveFault{Errors: true}); p.needsPowerCycle = true }},
		{name: "disk-errors-no-replicator", says: "returns errors", begin: func(p *patient) {
			p.setDrive(lab.DriveFault{Errors: true})
			p.needsPowerCycle = true
			noError(p.t, p.node.KillCommand(replicatorCommand))
		}},
		{name: "disk-readonly", says: "read-only", begin: func(p *patient) { noError(p.t, p.node.FailDisk()); p.needsPowerCycle = true }},
		{name: "disk-full", says: "is full", begin: func(p *patient) { p.keep(p.node.FillDisk, p.node.EmptyDisk) }, lasts: 45 * time.Second},
		{name: "disk-inodes", says: "inodes", creeps: true, begin: func(p *patient) { p.keep(p.node.ExhaustInodes, p.node.FreeInodes) }, lasts: 45 * time.Second},

		{name: "atoll-frozen", says: "atoll does not answer", begin: freeze(atollCommand)},
		{name: "atoll-stutter", says: "atoll does not answer|answers too slowly|CPU", begin: stutter(atollCommand)},
		{name: "atoll-crashloop", says: "atoll does not answer", begin: (*patient).crashRepeatedly, lasts: 50 * time.Second},
		{name: "containerd-frozen", says: "container runtime", begin: freeze(containerdCommand)},
		{name: "containerd-stutter", says: "container runtime", begin: stutter(containerdCommand)},
		{name: "replicator-stutter", says: "replicat(or|ed volumes)", begin: stutter(replicatorCommand)},
		{name: "replicator-frozen", says: "replicat(or|ed volumes)", begin: freeze(replicatorCommand), names: (*patient).namesWhileFrozen},
		{name: "replicator-killed", begin: func(p *patient) { noError(p.t, p.node.KillCommand(replicatorCommand)) }, names: nothing},
		{name: "cpu-throttled", says: "CPU", begin: (*patient).starveCPU, creeps: true},
		{name: "memory-short", says: "memory|disk|CPU|load", begin: (*patient).thrash},

		{name: "link-delay", says: "link is slow", begin: shape(lab.Shape{To: distant, From: distant})},
		{name: "link-small-frames", says: "cable|link", begin: shape(lab.Shape{To: narrow, From: narrow})},
		{name: "link-loss", says: "loses packets", begin: shape(lab.Shape{To: lossy, From: lossy})},
		{name: "link-deaf", says: "cable", begin: shape(lab.Shape{To: lab.Quality{Loss: 1}}), hearsNobody: true, deaf: true},
		{name: "link-flap", says: "cable", begin: (*patient).flap, lasts: 50 * time.Second, hearsNobody: true},
		{name: "link-one-peer", says: "cable|switch|firewall", begin: (*patient).losePeer, names: func(p *patient) []string {
			return []string{p.node.Hostname(), p.peer.Hostname()}
		}},
		{name: "link-followers", says: "switch|firewall", begin: (*patient).separateFollowers, names: func(*patient) []string {
			return []string{"set aside"} // either follower may be
		}},
		{name: "ip-taken", says: "uses its IP address", begin: func(p *patient) { p.takeAddress(p.node.Address()) }, lasts: 45 * time.Second, hearsNobody: true},
		{name: "vip-taken", says: "uses the virtual IP", begin: func(p *patient) { p.takeAddress(p.vip) }, incurable: true, names: func(p *patient) []string {
			return []string{p.vip.String()}
		}},

		{name: "hog-cpu", begin: hog("cpu", 0), names: nothing},
		{name: "hog-log", begin: hog("log", 40*megabytes), lasts: 45 * time.Second, names: nothing},
		{name: "hog-emptydir", says: "disk", creeps: true, lasts: 45 * time.Second, names: nodeOrPod, begin: func(p *patient) {
			hog("emptydir", 40*megabytes)(p)
			p.awaitLastGigabyte()
		}},
		{name: "hog-disk", begin: hog("disk", 10*megabytes), lasts: 45 * time.Second, names: nothing},
		{name: "hog-connections", begin: hog("connections", 0), names: nothing},

		{name: "power-off", says: "power", begin: powerOff},
		{name: "webhook", says: "power", prepare: (*patient).addWebhook, begin: powerOff},
		{name: "webhook-no-room", says: "power|webhook", prepare: func(p *patient) { p.addWebhook(); p.crowdOthers() }, begin: powerOff},
	}
}

// patient is the sick server of a shop.
type patient struct {
	*shop
	node *lab.Node
	// peer is the server that the patient needs most: the leader, or else the database's node, or else any other.
	peer *lab.Node

	frozen          *regexp.Regexp
	needsPowerCycle bool
	stops           []func()       // of what repeats
	cures           []func() error // each needs a node with power
	leftovers       []func() error // each needs a whole shop
}

// cause notes the cure of a fault that has just been caused with this result.
func (p *patient) cause(err error, cure func() error) {
	p.t.Helper()
	noError(p.t, err)
	p.cures = append(p.cures, cure)
}

// repeat goes on until the cure. A failure is only logged, because atoll may have reset the machine.
func (p *patient) repeat(period time.Duration, do func() error) {
	ctx, stop := context.WithCancel(p.t.Context())
	var repeating sync.WaitGroup
	repeating.Go(func() {
		for range loop.Every(ctx, period) {
			if err := do(); err != nil {
				p.logf("repeat the fault: %v", err)
			}
		}
	})
	p.stops = append(p.stops, stop, repeating.Wait)
}

// stutter has a fault for 2.5 s of every 3, until the cure.
func (p *patient) stutter(begin func() (end func() error, err error)) {
	const fit, period = 2500 * time.Millisecond, 3 * time.Second
	ctx, stop := context.WithCancel(p.t.Context())
	var stuttering sync.WaitGroup
	stuttering.Go(func() {
		for range loop.NowAndEvery(ctx, period) {
			end, err := begin()
			if err == nil {
				retry.Sleep(ctx, fit)
				err = end()
			}
			if err != nil {
				p.t.Errorf("a fit: %v", err)
			}
		}
	})
	p.stops = append(p.stops, stop, stuttering.Wait)
}

func (p *patient) hangDrive() (end func() error, err error) {
	return func() error { return p.node.SetDrive(lab.DriveFault{}) }, p.node.SetDrive(lab.DriveFault{Hang: true})
}

// thrash leaves the node too little memory for the files that it uses, which it must read again and again from a cheap disk.
func (p *patient) thrash() {
	p.setDrive(lab.DriveFault{BytesPerSecond: 20_000_000})
	release, err := p.node.SqueezeMemory("", 48<<20)
	p.cause(err, func() error {
		hit, err := release()
		if err == nil && !hit {
			return errors.New("the node has never run out of memory")
		}
		return err
	})
}

// keep takes again whatever the node frees on its disk.
func (p *patient) keep(exhaust, free func() error) {
	p.cause(exhaust(), free)
	p.repeat(2*time.Second, exhaust)
}

func (p *patient) setDrive(fault lab.DriveFault) { noError(p.t, p.node.SetDrive(fault)) }

func (p *patient) limitCPU(cores float64) {
	p.cause(p.node.LimitCPU(cores), func() error { return p.node.LimitCPU(0) })
}

// starveCPU leaves the patient half of the CPU time that it uses in a quiet second. A fixed limit that starves a server
// on one host is enough for it on a faster host.
func (p *patient) starveCPU() {
	used := func() time.Duration {
		total, err := p.node.CPUTime()
		noError(p.t, err)
		return total
	}
	var cores []float64
	for range 5 {
		before, began := used(), time.Now()
		time.Sleep(time.Second)
		cores = append(cores, (used()-before).Seconds()/time.Since(began).Seconds())
	}
	limit := slices.Min(cores) / 2
	p.logf("%s uses %.3f cores, and gets %.3f", p.node.Hostname(), cores, limit)
	p.limitCPU(limit)
}

func (p *patient) freeze(command *regexp.Regexp) {
	thaw, err := p.node.FreezeCommand(command)
	p.cause(err, thaw)
	p.frozen = command
}

// namesWhileFrozen asks for no name once atoll has replaced the frozen process, which ends the sickness.
func (p *patient) namesWhileFrozen() []string {
	if stopped, err := p.node.CommandIsFrozen(p.frozen); err != nil || !stopped {
		return nil
	}
	return []string{p.node.Hostname()}
}

func (p *patient) crashRepeatedly() {
	crash := func() error { return p.node.KillCommand(atollCommand) }
	noError(p.t, crash())
	p.repeat(15*time.Second, crash)
}

func (p *patient) flap() {
	plugged := false
	p.cause(p.node.SetCable(plugged), func() error { return p.node.SetCable(true) })
	p.repeat(10*time.Second, func() error {
		plugged = !plugged
		return p.node.SetCable(plugged)
	})
}

func (p *patient) losePeer() { p.separate(p.node, p.peer) }

// separateFollowers leaves both with their leader, so that no fence notices.
func (p *patient) separateFollowers() { p.separate(p.others(p.awaitLayout().leader)...) }

func (p *patient) separate(nodes ...*lab.Node) {
	for _, n := range nodes {
		p.cause(n.SetIsolated(true), func() error { return n.SetIsolated(false) })
	}
}

func (p *patient) takeAddress(address netip.Addr) {
	device, err := p.site.PlugDevice(address)
	noError(p.t, err)
	p.cause(device.Announce(), device.Unplug)
	p.repeat(10*time.Second, device.Announce)
}

// cure ends the sickness, and switches the machine on if the sickness or atoll has switched it off. A second call does
// nothing.
func (p *patient) cure() error {
	for _, stop := range p.stops {
		stop()
	}
	ctx, cancel := lab.Within(2*time.Minute, "the cure")
	defer cancel()
	err := p.node.SetDrive(lab.DriveFault{})
	if errors.Is(err, lab.ErrOff) {
		err = nil
	}
	state, stateErr := p.node.Status(ctx)
	if p.needsPowerCycle || stateErr != nil || state.State == lab.StateOff {
		err = errors.Join(err, bootWithCheck(ctx, p.node))
	}
	for _, cure := range slices.Backward(p.cures) {
		err = errors.Join(err, cure())
	}
	p.stops, p.cures, p.needsPowerCycle = nil, nil, false
	return err
}

// tidy removes what the sickness has added to the cluster.
func (p *patient) tidy() (err error) {
	for _, remove := range slices.Backward(p.leftovers) {
		err = errors.Join(err, remove())
	}
	p.leftovers = nil
	return err
}

// bootWithCheck cycles the power, and checks the file system as a distribution does.
func bootWithCheck(ctx context.Context, n *lab.Node) error {
	if err := n.Kill(ctx); err != nil {
		return err
	}
	return errors.Join(n.CheckDisk(ctx), n.Start(ctx))
}
