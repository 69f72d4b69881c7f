package lab

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// LimitCPU gives all processes of the node together so many cores, until the power is cut. 0 lifts the limit.
func (n *Node) LimitCPU(cores float64) error {
	r, err := n.site.lab.record()
	if err == nil {
		err = r.Tree.LimitCPU(n.group(), cores)
	}
	if err != nil {
		return fmt.Errorf("limit the CPU of %s: %w", n.Name(), err)
	}
	return nil
}

// CPUTime returns how long all processes of the node together have run.
func (n *Node) CPUTime() (time.Duration, error) {
	r, err := n.site.lab.record()
	if err != nil {
		return 0, err
	}
	return r.Tree.CPUTime(n.group())
}

// FreezeCommand stops the oldest process of the node whose command line matches. The node may replace the process
// meanwhile, and thaw then does nothing.
func (n *Node) FreezeCommand(commandLine *regexp.Regexp) (thaw func() error, err error) {
	p, err := n.findCommand(commandLine)
	if err != nil {
		return nil, err
	}
	return func() error {
		if !p.alive() {
			return nil
		}
		return unix.Kill(p.PID, unix.SIGCONT)
	}, unix.Kill(p.PID, unix.SIGSTOP)
}

// CommandIsFrozen reports whether the oldest process of the node whose command line matches is stopped.
func (n *Node) CommandIsFrozen(commandLine *regexp.Regexp) (bool, error) {
	p, err := n.findCommand(commandLine)
	if err != nil {
		return false, err
	}
	_, state, err := readStat(p.PID)
	return state == "T", err
}

// KillCommand kills the oldest process of the node whose command line matches.
func (n *Node) KillCommand(commandLine *regexp.Regexp) error {
	p, err := n.findCommand(commandLine)
	if err != nil {
		return err
	}
	return unix.Kill(p.PID, unix.SIGKILL)
}

func (n *Node) findCommand(commandLine *regexp.Regexp) (oldest process, err error) {
	pids, err := n.Processes()
	if err != nil {
		return process{}, err
	}
	for _, pid := range pids {
		argv, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if err != nil || !commandLine.MatchString(strings.ReplaceAll(string(argv), "\x00", " ")) {
			continue
		}
		p, err := identify(pid)
		if err == nil && (oldest.PID == 0 || p.Start < oldest.Start) {
			oldest = p
		}
	}
	if oldest.PID == 0 {
		return process{}, fmt.Errorf("no process of %s matches %s", n.Name(), commandLine)
	}
	return oldest, nil
}
