package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

// simulator is a process that holds sites.
type simulator struct {
	cmd    *exec.Cmd
	events chan event
}

// event is a line that it prints.
type event struct {
	Event string
	Time  float64 // seconds since 1970
	Facts struct{ Release string }
}

func startSimulator(cfg settings, name, kubeconfig string) (*simulator, error) {
	s := &simulator{exec.Command(cfg.simulator, "--kubeconfig", kubeconfig, "--name", name, "--sites", strconv.Itoa(cfg.sites), "--start", strconv.Itoa(cfg.startPerSecond), "--every", "24h"), make(chan event, 1000)}
	if cfg.profiles != "" {
		if err := os.MkdirAll(cfg.profiles, 0o755); err != nil {
			return nil, err
		}
		s.cmd.Args = append(s.cmd.Args, "--cpuprofile", filepath.Join(cfg.profiles, name+".pprof"))
	}
	if cfg.seed {
		s.cmd.Args = append(s.cmd.Args, "--state", identitiesFile(cfg.identities, name))
	}
	s.cmd.Stderr = os.Stderr
	s.cmd.Env = append(os.Environ(), "GOGC=300") // the cores are the hub's, too
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(s.events)
		for lines := json.NewDecoder(out); ; {
			var e event
			if lines.Decode(&e) != nil {
				return
			}
			s.events <- e
		}
	}()
	return s, nil
}

func (s *simulator) cpuSeconds() float64 { return gauge.CPU([]int{s.cmd.Process.Pid}) }

// collect makes the simulator collect its garbage now. A collection takes seconds of the cores that the hub needs, and
// real sites share neither a heap nor those cores.
func (s *simulator) collect(ctx context.Context) error {
	if err := s.cmd.Process.Signal(syscall.SIGUSR1); err != nil {
		return err
	}
	_, err := s.await(ctx, time.Now(), "collected", "")
	return err
}

func (s *simulator) stop() {
	_ = s.cmd.Process.Signal(syscall.SIGTERM) // lets it write its profile
	defer time.AfterFunc(10*time.Second, func() { _ = s.cmd.Process.Kill() }).Stop()
	_ = s.cmd.Wait()
}

// await returns how many seconds after began the next event of that name and release has happened.
func (s *simulator) await(ctx context.Context, began time.Time, name, release string) (seconds float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	for {
		select {
		case e, ok := <-s.events:
			if !ok {
				return 0, errors.New("the simulator has ended")
			}
			if e.Event == name && e.Facts.Release == release {
				return e.Time - float64(began.UnixMilli())/1000, nil
			}
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for %q: %w", name, context.Cause(ctx))
		}
	}
}
