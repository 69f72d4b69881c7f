// Package holder keeps on one node the images that the leader has assigned to it, and answers the kubelet's pulls.
//
// The holder copies from neighbours by itself, so it works without the leader, quorum or the uplink. It contacts a
// registry only when the leader or the kubelet asks.
package holder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/internal/peers"
	"github.com/atollhq/atoll/pkg/internal/siteimages/peer"
	"github.com/atollhq/atoll/pkg/internal/siteimages/store"
	"github.com/atollhq/atoll/pkg/remedy"
)

const (
	assignmentFormat versioned.Format = 1

	// answerWithin is how long Assign waits for the work that it has caused. Most assignments need less.
	answerWithin = 700 * time.Millisecond
	retryEvery   = 10 * time.Second // while an image is missing; the leader's Assign causes attempts too
	checkEvery   = time.Minute      // while nothing is missing
	// Pauses after a failure that may have written much.
	pauseFirst, pauseMost = 2 * time.Second, 10 * time.Minute
)

// Neighbours are the other nodes. The methods return a *peer.Miss when no neighbour delivers.
type Neighbours interface {
	Lookup(ctx context.Context, name store.Name) (store.Known, error)
	Document(ctx context.Context, d ocispec.Descriptor, manifest digest.Digest) ([]byte, error)
	CopyLayer(ctx context.Context, l store.Layer, into *store.Store) error
}

// Config is what a Holder needs.
type Config struct {
	Store      *store.Store
	Neighbours Neighbours
	File       string // the last assignment
	Log        *slog.Logger
}

// Holder is a run.Component and a peer.Worker.
type Holder struct {
	cfg  Config
	wake chan struct{}

	mu         sync.Mutex
	assignment *peer.Assignment // nil until the node has had one; replaced, never modified
	unsaved    error            // why File does not hold assignment
	attempts   map[store.Name]attempt
	nextPass   chan struct{} // closed when the next pass ends
}

// attempt is the outcome of the last attempt at an image.
type attempt struct {
	peer.State
	failures  int
	notBefore time.Time
	// tooFew is a number of spare bytes that has proved too small, although the estimate fitted.
	tooFew int64
}

// New returns a Holder that has read nothing yet.
func New(cfg Config) *Holder {
	return &Holder{cfg: cfg, wake: make(chan struct{}, 1), attempts: map[store.Name]attempt{}, nextPass: make(chan struct{})}
}

// Name implements run.Component.
func (*Holder) Name() string { return "staged-images" }

// Run implements run.Component.
func (h *Holder) Run(ctx context.Context, ready func()) error {
	h.load()
	ready()
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { h.scrubDaily(ctx) })
	for {
		var again <-chan time.Time
		if pause := h.pass(ctx); pause > 0 {
			again = time.After(pause)
		}
		if !loop.WaitUntil(ctx, h.wake, again) {
			return nil
		}
	}
}

// load reads the last assignment. Without one the node keeps all its pins until the leader speaks.
func (h *Holder) load() {
	var a peer.Assignment
	data, err := os.ReadFile(h.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = assignmentFormat.Check(h.cfg.File, data)
	}
	if err == nil {
		err = json.Unmarshal(data, &a)
	}
	if err != nil {
		h.cfg.Log.Warn("the list of staged images is unreadable until the leader sends it again", "err", err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.assignment == nil {
		h.adopt(a)
	}
}

// adopt puts an assignment in force. The caller holds mu.
func (h *Holder) adopt(a peer.Assignment) {
	attempts := map[store.Name]attempt{}
	for _, img := range a.Images {
		attempts[img.Name] = h.attempts[img.Name]
	}
	h.assignment, h.attempts = &a, attempts
}

func (h *Holder) save(a peer.Assignment) error {
	if err := assignmentFormat.CheckFile(h.cfg.File); err != nil {
		return err
	}
	data, err := assignmentFormat.MarshalIndent(a)
	if err == nil {
		_, err = atomicfile.WriteIfChanged(h.cfg.File, data, 0o600)
	}
	return remedy.Wrap(err, "check that the file system is writable and not full")
}

// Assign implements peer.Worker.
func (h *Holder) Assign(ctx context.Context, a peer.Assignment) (peer.States, error) {
	for _, img := range a.Images {
		for _, name := range append([]store.Name{img.Name}, img.Tags...) {
			if parsed, _, err := store.ParseName(string(name)); err != nil || parsed != name {
				return nil, fmt.Errorf("%q is not the full name of an image", name)
			}
		}
	}
	h.mu.Lock()
	changed := h.assignment == nil || !reflect.DeepEqual(*h.assignment, a)
	if changed || h.unsaved != nil {
		h.unsaved = h.save(a)
	}
	if changed {
		h.adopt(a)
	}
	idle, passed := !changed && h.settled(), h.nextPass
	h.mu.Unlock()
	if !idle {
		loop.Wake(h.wake)
		loop.WaitUntil(ctx, passed, time.After(answerWithin))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	states := peer.States{}
	for name, at := range h.attempts {
		states[name] = at.State
	}
	return states, nil
}

// settled reports whether the node has all of every assigned image. The caller holds mu.
func (h *Holder) settled() bool {
	return !slices.ContainsFunc(h.assignment.Images, func(img peer.Image) bool {
		return h.attempts[img.Name].State != peer.State{Ready: true}
	})
}

// pass makes one attempt at every assigned image, and returns when the next pass is due: 0 for never.
func (h *Holder) pass(ctx context.Context) time.Duration {
	h.mu.Lock()
	a, passed := h.assignment, h.nextPass
	h.nextPass = make(chan struct{})
	h.mu.Unlock()
	defer close(passed)
	if a == nil {
		return 0
	}
	keep := slices.Clone(a.Relayed)
	for _, img := range a.Images {
		keep = append(keep, store.Key{Name: img.Name, Arch: store.Arch})
	}
	released := h.cfg.Store.Release(ctx, keep)
	if released != nil {
		h.cfg.Log.Debug("images not released", "err", released)
	}
	for _, img := range a.Images {
		if _, still := h.assigned(img.Name); still && ctx.Err() == nil {
			h.try(ctx, img)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case released != nil || !h.settled():
		return retryEvery
	case len(keep) == 0:
		return 0
	}
	return checkEvery
}

// assigned returns the assigned image that has the given name or tag.
func (h *Holder) assigned(name store.Name) (peer.Image, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.assignment != nil {
		for _, img := range h.assignment.Images {
			if img.Name == name || slices.Contains(img.Tags, name) {
				return img, true
			}
		}
	}
	return peer.Image{}, false
}

// try makes one attempt at an assigned image, unless the last one has failed a moment ago.
func (h *Holder) try(ctx context.Context, want peer.Image) {
	h.mu.Lock()
	last := h.attempts[want.Name]
	h.mu.Unlock()
	if time.Now().Before(last.notBefore) {
		return
	}
	got, err := h.place(ctx, placement{Image: want, pin: true, publish: true, tooFew: last.tooFew})
	if ctx.Err() != nil {
		return
	}
	next := attempt{State: peer.State{Ready: got.id != "", Missing: errors.Is(err, store.ErrMissing)}, tooFew: got.tooFew}
	// That no neighbour has an image is no problem of this node: the leader fetches the image.
	if miss := new(peer.Miss); err != nil && (!errors.As(err, &miss) || miss.Cause != nil) {
		next.Problem = peers.ProblemOf(err)
	}
	if err != nil && !next.Missing && !errors.Is(err, store.ErrNoSpace) {
		next.failures = last.failures + 1
		next.notBefore = time.Now().Add(retry.Delay(pauseFirst, pauseMost, last.failures))
	}
	if next.Problem != nil && last.Problem == nil {
		h.cfg.Log.Warn("image not staged", "image", want.Name, "err", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, still := h.attempts[want.Name]; still {
		h.attempts[want.Name] = next
	}
}

// Problems returns the images of the current and the last good release from which no pod could start on this node.
func (h *Holder) Problems() []error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.assignment == nil {
		return nil
	}
	var all []error
	if h.unsaved != nil {
		all = append(all, fmt.Errorf("the list of staged images would not survive a reboot: %w", h.unsaved))
	}
	for _, img := range h.assignment.Images {
		switch at := h.attempts[img.Name]; {
		case at.Ready:
		case at.Problem != nil && (img.Needed || errors.Is(at.Problem.Err(), store.ErrNoSpace)):
			all = append(all, fmt.Errorf("this node lacks image %s: %w", img.Name, at.Problem.Err()))
		case at.Missing && img.Needed:
			all = append(all, remedy.Wrap(fmt.Errorf("this node lacks image %s, and no neighbour has it", img.Name),
				"check the uplink, or copy an archive of the image into agent/images in the data directory of any node"))
		}
	}
	return all
}

// Notes returns the number of images that the node is still waiting for or copying.
func (h *Holder) Notes() []error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.assignment == nil {
		return nil
	}
	ready := 0
	for _, img := range h.assignment.Images {
		if h.attempts[img.Name].Ready {
			ready++
		}
	}
	if all := len(h.assignment.Images); ready < all {
		return []error{remedy.Wrap(fmt.Errorf("this node holds %d of its %d staged images", ready, all),
			"nothing for now: the node copies the others from its neighbours")}
	}
	return nil
}
