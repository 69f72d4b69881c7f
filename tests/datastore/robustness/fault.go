package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/disk"
	"github.com/atollhq/atoll/tests/lab/clock"
)

// recoverWithin is how long the group may take to serve again after a fault has ended.
const recoverWithin = 40 * time.Second

// scene is what a fault acts on.
type scene struct {
	cluster *cluster.Cluster
	disks   map[string]*disk.Disk // by the member's folder; empty unless a fault needs them
	random  *rand.Rand
}

// fault is one thing that goes wrong and is mended again. do returns once it is mended; the caller waits for the group.
type fault struct {
	name  string
	disks bool // needs disks of the members' own
	root  bool // needs root without them
	do    func(ctx context.Context, s *scene) error
}

// faults are all that is known here.
func faults() []fault {
	all := []fault{
		{name: "none", do: func(context.Context, *scene) error { return nil }},
		{name: "kill", do: func(_ context.Context, s *scene) error { return s.restart(s.any(), s.hold(1500)) }},
		{name: "kill-leader", do: func(ctx context.Context, s *scene) error {
			m, err := s.cluster.Leader(ctx)
			return errors.Join(err, s.restart(m, s.hold(1500)))
		}},
		{name: "kill-all", do: killAll},
		{name: "pause", do: func(_ context.Context, s *scene) error { return s.pause(s.any(), s.hold(2500)) }},
		{name: "pause-leader", do: func(ctx context.Context, s *scene) error {
			m, err := s.cluster.Leader(ctx)
			return errors.Join(err, s.pause(m, s.hold(2500)))
		}},
		{name: "isolate-leader", do: isolateLeader},
		{name: "isolate", do: func(_ context.Context, s *scene) error {
			return s.cut(func(n *cluster.Net) { n.Isolate(s.size(), slices.Index(s.cluster.Members, s.any())) })
		}},
		{name: "leader-unheard", do: func(ctx context.Context, s *scene) error { return oneWay(ctx, s, true) }},
		{name: "leader-deaf", do: func(ctx context.Context, s *scene) error { return oneWay(ctx, s, false) }},
		{name: "shatter", do: func(_ context.Context, s *scene) error {
			return s.cut(func(n *cluster.Net) { n.Shatter(s.size()) })
		}},
		{name: "slow-network", do: func(_ context.Context, s *scene) error {
			return s.cut(func(n *cluster.Net) {
				for a := range s.size() {
					for b := range s.size() {
						n.Delay(a, b, time.Duration(s.random.IntN(100))*time.Millisecond)
					}
				}
			})
		}},
		{name: "move-leader", do: moveLeader},
		{name: "replace-member", do: func(ctx context.Context, s *scene) error { // as after the loss of a box
			_, _, err := s.cluster.Replace(ctx, s.dispensable())
			return err
		}},
		{name: "exchange-member", do: func(ctx context.Context, s *scene) error {
			_, _, err := s.cluster.Exchange(ctx, s.dispensable())
			return err
		}},
		{name: "stalled-disk", disks: true, do: func(ctx context.Context, s *scene) error {
			m, err := s.cluster.Leader(ctx)
			if err != nil {
				return err
			}
			if err := s.disks[m.Dir].Freeze(); err != nil {
				return err
			}
			time.Sleep(s.hold(2500))
			return s.disks[m.Dir].Thaw()
		}},
		{name: "slow-disk", disks: true, do: slowDisk},
		{name: "full-disk", disks: true, do: fullDisk},
		{name: "power-cut", disks: true, do: func(_ context.Context, s *scene) error { return s.powerCut(s.any()) }},
		{name: "power-cut-all", disks: true, do: func(_ context.Context, s *scene) error { return s.powerCut(s.present()...) }},
	}
	if runtime.GOARCH == "amd64" { // others: clock.ErrMachine
		all = append(all, fault{name: "clock", root: true, do: clockJumps})
	}
	return all
}

func named(name string) fault {
	all := faults()
	return all[slices.IndexFunc(all, func(f fault) bool { return f.name == name })]
}

// clockJumps sets the leader's clock or a follower's forth and back, and then right again.
func clockJumps(_ context.Context, s *scene) error {
	m := s.any()
	for _, far := range []time.Duration{time.Hour, -365 * 24 * time.Hour, 0} {
		if err := clock.Shift(m.PID(), far); err != nil {
			return err
		}
		time.Sleep(s.hold(1500))
	}
	return nil
}

func (s *scene) size() int { return len(s.cluster.Members) }

// present are the members that were not replaced, the oldest first.
func (s *scene) present() []*cluster.Member {
	return slices.DeleteFunc(slices.Clone(s.cluster.Members), func(m *cluster.Member) bool { return m.Exited() == nil })
}

// dispensable returns any member but the last of those that began the group: the checks need a log that begins where the history does.
func (s *scene) dispensable() *cluster.Member {
	choice := s.present()
	if !slices.Contains(s.cluster.Members[:members], choice[1]) {
		choice = choice[1:]
	}
	return choice[s.random.IntN(len(choice))]
}

// any returns one of the members that run.
func (s *scene) any() *cluster.Member {
	running := slices.DeleteFunc(slices.Clone(s.cluster.Members), func(m *cluster.Member) bool { return !m.Running() })
	return running[s.random.IntN(len(running))]
}

// hold is how long a fault lasts: long enough for an election half of the time.
func (s *scene) hold(atMostMS int) time.Duration {
	return time.Duration(100+s.random.IntN(atMostMS)) * time.Millisecond
}

func (s *scene) restart(m *cluster.Member, after time.Duration) error {
	if m == nil {
		return nil
	}
	if err := m.Kill(); err != nil {
		return err
	}
	time.Sleep(after)
	return m.Start()
}

func killAll(_ context.Context, s *scene) error {
	var errs []error
	for _, m := range s.present() {
		errs = append(errs, m.Kill())
	}
	for _, m := range s.present() {
		errs = append(errs, m.Start())
	}
	return errors.Join(errs...)
}

func (s *scene) pause(m *cluster.Member, long time.Duration) error {
	if m == nil {
		return nil
	}
	if err := m.Pause(); err != nil {
		return err
	}
	time.Sleep(long)
	return m.Resume()
}

// cut does something to the network for a while. What was held arrives late, or its connections end: by chance.
func (s *scene) cut(do func(*cluster.Net)) error {
	do(s.cluster.Net)
	time.Sleep(s.hold(4000))
	s.cluster.Net.Heal(s.random.IntN(2) == 0)
	return nil
}

func isolateLeader(ctx context.Context, s *scene) error {
	m, err := s.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	return s.cut(func(n *cluster.Net) { n.Isolate(s.size(), slices.Index(s.cluster.Members, m)) })
}

// oneWay cuts what the leader says to the others, or what they say to it.
func oneWay(ctx context.Context, s *scene, unheard bool) error {
	m, err := s.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	leader := slices.Index(s.cluster.Members, m)
	return s.cut(func(n *cluster.Net) {
		for i := range s.size() {
			switch {
			case i == leader:
			case unheard:
				n.Cut(leader, i)
			default:
				n.Cut(i, leader)
			}
		}
	})
}

func moveLeader(ctx context.Context, s *scene) error {
	for range 3 {
		leader, err := s.cluster.Leader(ctx)
		if err != nil {
			return err
		}
		others, err := s.cluster.Followers(ctx)
		if err != nil {
			return err
		}
		id, err := others[s.random.IntN(len(others))].ID(ctx)
		if err != nil {
			return err
		}
		client, err := leader.Client()
		if err != nil {
			return err
		}
		_, err = client.MoveLeader(ctx, id)
		if err := errors.Join(err, client.Close()); err != nil {
			return fmt.Errorf("move leader: %w", err)
		}
		time.Sleep(s.hold(300))
	}
	return nil
}

// slowDisk has the leader's disk take writes only every few hundred milliseconds.
func slowDisk(ctx context.Context, s *scene) error {
	m, err := s.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	for end := time.Now().Add(s.hold(4000)); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if err := s.disks[m.Dir].Freeze(); err != nil {
			return err
		}
		time.Sleep(s.hold(400))
		if err := s.disks[m.Dir].Thaw(); err != nil {
			return err
		}
	}
	return nil
}

// fullDisk leaves a member no room for a while. Whether it ends or waits is up to it; afterwards it is started if it has ended.
func fullDisk(ctx context.Context, s *scene) error {
	m := s.any()
	if err := s.disks[m.Dir].Fill(0); err != nil {
		return err
	}
	time.Sleep(6*time.Second + s.hold(4000)) // the member looks at its space every five seconds
	if err := s.disks[m.Dir].Empty(); err != nil {
		return err
	}
	if !m.Running() {
		if err := m.Start(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	return s.cluster.WaitNoAlarm(ctx)
}

// powerCut takes the power from members' disks and processes, and starts them again with what is left.
func (s *scene) powerCut(members ...*cluster.Member) error {
	var errs []error
	for _, m := range members {
		errs = append(errs, s.disks[m.Dir].CutPower(m.PIDs()...))
	}
	for _, m := range members {
		errs = append(errs, m.Kill(), s.disks[m.Dir].Unmount(), s.disks[m.Dir].Mount())
	}
	for _, m := range members {
		errs = append(errs, m.Start())
	}
	return errors.Join(errs...)
}
