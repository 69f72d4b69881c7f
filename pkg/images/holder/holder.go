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
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

const (
	assignmentFormat versioned.Format = 1

	// answerWithin is how long Assign waits for the work that it has caused. Most assignments need less.
	answerWithin = 700 * time.Millisecond
	retryEvery   = 10 * time.Second // while an image is missing; the leader's Assign causes attempts too
	checkEvery   = time.Minute      // while nothing is missing
	// Pauses after a failure that may have written much.
	pauseFirst, pauseMost = 2 * time.Second, 10 * time.Minute

	batchWithin    = 10 * time.Second
	smallAtOnce    = 8
	smallBytes     = 16 << 20 // still to copy and unpack
	smallExpansion = 8        // how much larger than its manifest says an unpacked layer may be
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
	// Archives returns the files from which an image was preloaded. It may be nil.
	Archives func(name string) []string
	Log      *slog.Logger
}

// Holder is a run.Component and a peer.Worker.
type Holder struct {
	cfg  Config
	wake chan struct{}

	mu         sync.Mutex
	assignment *peer.Assignment // nil until the node has had one; replaced, never modified
	unsaved    error            // why File does not hold assignment
	attempts   map[store.Name]attempt
	nextPass   chan struct{}  // closed when the next pass ends
	changedAt  time.Time      // when a blob was last dropped, or a tag may have moved
	batchAt    time.Time      // when the running batch of small images began
	damaged    []store.Stored // lost a corrupt blob that could not be replaced
}

// attempt is the outcome of the last attempt at an image.
type attempt struct {
	peer.State
	began     time.Time
	tags      []store.Name
	placedAt  time.Time // when the image became ready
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
		// A batch is reported whole. Each activation scans the site, and the pods that start slow down the other images.
		if at.placedAt.After(h.batchAt) && time.Since(h.batchAt) < batchWithin {
			states[name] = peer.State{}
		}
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
	for _, needed := range []bool{true, false} { // a waiting release must not take the disk space of a running one
		h.tryAll(ctx, h.due(a.Images, needed))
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

// due leaves out the images that were found whole a moment ago. The leader causes a pass every second while any image
// is missing, and each check takes some twenty calls to containerd.
func (h *Holder) due(images []peer.Image, needed bool) []peer.Image {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(images), func(img peer.Image) bool {
		last := h.attempts[img.Name]
		fresh := last.began.After(h.changedAt) && time.Since(last.began) < checkEvery/2
		return img.Needed != needed || (fresh && last.State == peer.State{Ready: true} && slices.Equal(last.tags, img.Tags))
	})
}

// recheck starts a pass that checks every image.
func (h *Holder) recheck() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changedAt = time.Now()
	loop.Wake(h.wake)
}

// tryAll places the images with little to write concurrently, since those mostly wait for containerd. The others
// follow one at a time and in order.
func (h *Holder) tryAll(ctx context.Context, images []peer.Image) {
	deferred := make([]bool, len(images))
	h.setBatch(time.Now())
	var g errgroup.Group
	g.SetLimit(smallAtOnce)
	for i, img := range images {
		g.Go(func() error {
			deferred[i] = h.try(ctx, img, len(images) > 1)
			return nil
		})
	}
	_ = g.Wait() // errors are in the attempts
	h.setBatch(time.Time{})
	for i, img := range images {
		if deferred[i] {
			h.try(ctx, img, false)
		}
	}
}

func (h *Holder) setBatch(began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.batchAt = began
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

// try makes one attempt at an assigned image, unless the last one has failed a moment ago. A concurrent attempt
// is deferred if the image needs the disk to itself.
func (h *Holder) try(ctx context.Context, want peer.Image, concurrent bool) (deferred bool) {
	h.mu.Lock()
	last, assigned := h.attempts[want.Name]
	h.mu.Unlock()
	began := time.Now()
	if !assigned || began.Before(last.notBefore) || ctx.Err() != nil {
		return false
	}
	got, err := h.place(ctx, placement{Image: want, pin: true, publish: true, concurrent: concurrent, tooFew: last.tooFew})
	if ctx.Err() != nil || errors.Is(err, errNotSmall) {
		return true
	}
	next := attempt{State: peer.State{Ready: got.id != "", Missing: errors.Is(err, store.ErrMissing)}, tooFew: got.tooFew}
	next.began, next.tags = began, want.Tags
	if next.Ready && !last.Ready && !want.Needed {
		next.placedAt = time.Now()
	}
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
	return false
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
	ready, next := 0, "nothing for now: the node copies the others from its neighbours"
	// Backwards, so that the most urgent image is the one that is named.
	for _, img := range slices.Backward(h.assignment.Images) {
		switch at := h.attempts[img.Name]; {
		case at.Ready:
			ready++
		case at.Missing:
			next = fmt.Sprintf("no neighbour has %s; if this lasts, check that the site can reach that image's registry", img.Name)
		}
	}
	if all := len(h.assignment.Images); ready < all {
		return []error{remedy.Wrap(fmt.Errorf("this node holds %d of its %d staged images", ready, all), "%s", next)}
	}
	return nil
}
