// Package ups follows the site's UPS through Network UPS Tools, and stops the node's pods while the battery is low.
//
// Every node asks upsd and acts by itself, so neither quorum nor a leader is needed. Containers are stopped in the
// runtime, and the kubelet waits in AwaitStart to restart them. No object changes and nothing is stored, so a node that
// boots after the battery ran out has nothing to undo.
//
// The machine is not halted. Replicated volumes need their other copies until the last database has stopped, and a
// halted machine stays off if mains returns before the battery is empty.
package ups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	mainsInterval   = 5 * time.Second
	batteryInterval = time.Second
)

// Config connects a Monitor to its node.
type Config struct {
	// UPS returns nil while the site has none.
	UPS func() *settings.UPS
	// Pods returns the kubelet's pods.
	Pods          func(context.Context) ([]*corev1.Pod, error)
	RuntimeSocket string
	Log           *slog.Logger
}

// Monitor is safe for concurrent use. The zero value reports mains.
type Monitor struct {
	mu      sync.Mutex
	state   State
	exempt  map[types.UID]bool
	stopErr error
}

// Run follows the UPS until ctx ends.
func (m *Monitor) Run(ctx context.Context, cfg Config) {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	m.set(State{}) // after a restart of the component, a low battery must start keepStopped again
	var asked settings.UPS
	for {
		before, state := m.State(), State{}
		if ups := cfg.UPS(); ups != nil {
			if *ups == asked {
				state = before
			}
			asked = *ups
			if r, err := ask(ctx, asked); err != nil {
				state = state.afterSilence(err, time.Now())
			} else {
				state = state.afterAnswer(r, time.Now())
			}
		}
		m.set(state)
		if state.OnBattery != before.OnBattery || state.Low != before.Low {
			cfg.Log.Info("power changed", "onBattery", state.OnBattery, "low", state.Low, "fault", state.Fault)
		}
		if state.Low && !before.Low {
			stopping.Go(func() { m.keepStopped(ctx, cfg) })
		}
		interval := mainsInterval
		if state.OnBattery {
			interval = batteryInterval
		}
		if !retry.Sleep(ctx, interval) {
			return
		}
	}
}

func (m *Monitor) set(state State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = state
}

// State returns the present state.
func (m *Monitor) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// Gate says why no release, upgrade or reboot may begin now, or returns "".
func (m *Monitor) Gate() string {
	if m.State().OnBattery {
		return "the UPS is on battery"
	}
	return ""
}

// AwaitStart returns when a container of the pod may start, or ctx has ended.
func (m *Monitor) AwaitStart(ctx context.Context, pod types.UID) {
	for {
		m.mu.Lock()
		held := m.state.Low && !m.exempt[pod]
		m.mu.Unlock()
		if !held || !retry.Sleep(ctx, batteryInterval) {
			return
		}
	}
}

// Problems are for the node's status.
func (m *Monitor) Problems() (problems []error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	const restore = "restore mains power: check the fuse and the UPS's plug"
	switch {
	case m.state.Low && m.stopErr != nil:
		problems = append(problems, remedy.Wrap(fmt.Errorf("the UPS's battery is low, and not all pods have stopped: %w", m.stopErr), restore))
	case m.state.Low:
		problems = append(problems, remedy.Wrap(errors.New("the UPS's battery is low: this node stops its pods until mains returns"), restore))
	case m.state.OnBattery:
		problems = append(problems, remedy.Wrap(errors.New("the UPS is on battery: releases, upgrades and reboots wait"), restore))
	}
	if m.state.Fault != nil {
		problems = append(problems, remedy.Wrap(m.state.Fault, "%s", Remedy(m.state.Fault.Error())))
	}
	return problems
}
