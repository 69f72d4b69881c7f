package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// simulator is the process that all sites are in.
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

func startSimulator(program, kubeconfig string, sites int) (*simulator, error) {
	s := &simulator{exec.Command(program, "--kubeconfig", kubeconfig, "--sites", strconv.Itoa(sites), "--every", "24h"), make(chan event, 1000)}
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

func (s *simulator) stop() {
	_ = s.cmd.Process.Kill()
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
