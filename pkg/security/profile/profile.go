// Package profile chooses a node's hardening profile, and restarts the node when the site's choice changes.
//
// The API server and the kubelet read their flags once in a process. A node therefore starts with the profile in its
// stored copy of the SiteSettings, and restarts by the rules of an upgrade: servers take turns, and pods keep running.
package profile

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
)

// Annotation on a Node names the profile with which the node runs.
const Annotation = "atoll.dev/profile"

const (
	retryEvery   = 6 * time.Second // with jitter, because servers that ask at the same moment refuse each other
	admitTimeout = 30 * time.Second
)

// Settings is the node's copy of the SiteSettings.
type Settings interface {
	Current() settings.Document
	Stored() (settings.Document, error) // what the next start will read
	OnChange(func())
}

// Follower follows the profile of one process.
type Follower struct {
	own, running string
	site         Settings
	changed      chan struct{}
	waiting      atomic.Pointer[error]
}

// New chooses the profile of this process from the node's own setting and the site's.
func New(own string, site Settings) *Follower {
	f := &Follower{own: own, site: site, changed: make(chan struct{}, 1)}
	f.running = f.wanted()
	site.OnChange(func() { loop.Wake(f.changed) })
	return f
}

// Running returns the profile of this process.
func (f *Follower) Running() string { return f.running }

func (f *Follower) wanted() string { return f.choose(f.site.Current()) }

// choose takes the stricter of the two, so that the site's settings cannot relax a node's own.
func (f *Follower) choose(d settings.Document) string {
	if f.own == config.ProfileHardened || d.Accepted.Spec.Profile == settings.ProfileHardened {
		return config.ProfileHardened
	}
	return config.ProfileDefault
}

// IngressCipherSuites does not wait for the restart, so that an undo admits old tills again at once.
func (f *Follower) IngressCipherSuites() []uint16 {
	if f.wanted() != config.ProfileHardened {
		return nil
	}
	return kubeargs.HardenedCipherSuites()
}

// AwaitRestart returns true once the profile has changed and admit has returned nil. The process must then restart.
// The result is false if ctx ends first.
func (f *Follower) AwaitRestart(ctx context.Context, admit func(context.Context) error) bool {
	for {
		var again <-chan time.Time
		if f.wanted() != f.running {
			err := f.reserve(ctx, admit)
			if err == nil {
				return true
			}
			f.waiting.Store(&err)
			again = time.After(retry.Delay(retryEvery, retryEvery, 0))
		}
		if !loop.WaitUntil(ctx, f.changed, again) {
			return false
		}
	}
}

func (f *Follower) reserve(ctx context.Context, admit func(context.Context) error) error {
	stored, err := f.site.Stored()
	if err != nil || f.choose(stored) == f.running { // with a full disk, the node would restart for ever
		return errors.New("the site's settings are not saved on this node")
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	return admit(ctx)
}

// Problems says why the site's profile is not in force yet.
func (f *Follower) Problems() []error {
	cause, wanted := f.waiting.Load(), f.wanted()
	if cause == nil || wanted == f.running {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("the profile %s waits for a restart of this node: %w", wanted, *cause),
		"wait, or remove the cause; atoll then restarts by itself, and pods keep running")}
}
