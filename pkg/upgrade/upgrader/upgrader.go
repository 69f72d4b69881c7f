// Package upgrader replaces the binary of one node: it stages a binary, restarts as that binary, and rolls back if the
// node does not become healthy. Servers drive each other over HTTP; an agent follows an annotation of its Node object.
//
// Package upgrade owns the files on disk, and package rolling decides the order across a site.
package upgrader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// OwnBinary is the running binary, even after its file was replaced.
const OwnBinary = "/proc/self/exe"

const (
	// The old binary must be back within three minutes. After that the site evicts the pods of a node without a kubelet.
	trialTimeout = 2 * time.Minute               // how long a new binary has to become healthy
	guardTimeout = trialTimeout + 15*time.Second // a binary that has not even rolled back by then hangs

	trialInterval = time.Second
	healthyChecks = 5 // consecutive
	recordRetry   = time.Minute
	uploadTimeout = 20 * time.Minute
	peerTimeout   = 20 * time.Second
)

// errLater means that an upgrade must wait for a temporary condition to pass.
var errLater = errors.New("not now")

// peerClient is how a server reaches the other servers of its site.
type peerClient interface {
	Fingerprint() string
	Client() *http.Client
	Transfers() *http.Client // has timeouts long enough for a slow disk
}

// Upgrader replaces the binary of this node.
type Upgrader struct {
	// TakeTurn fails while another operation disturbs the site. It is nil on an agent, and set before the first request.
	TakeTurn func(context.Context) error
	// OtherNodes lists the other nodes of the site. It is nil on an agent, and set before the first request.
	OtherNodes func() []*corev1.Node

	minors      atomic.Pointer[Minors]
	slot        upgrade.Slot
	shelf       rolling.Shelf
	failure     func() string // why this node does not work, or ""
	diskFailure func() string // why its disk needs attention, or ""
	// servers and peers are nil until Offer is called, which an agent never does.
	servers func(context.Context) ([]status.Server, error)
	peers   peerClient

	work        sync.Mutex // held while a binary is staged, and from the start of an upgrade until the process ends
	stagedMinor kubeminor.Minor

	askPrevious   sync.Once
	previousMinor kubeminor.Minor

	mu        sync.Mutex
	staged    upgrade.Program
	lost      string // SHA-256 of the previous binary, if that is no longer kept
	busy      bool
	recordErr error         // why the record of the last upgrade is unusable, if it is
	restart   chan struct{} // closed when the binary was replaced
	once      sync.Once
	local     *http.ServeMux
}

// New returns the upgrader of the node with this data directory. failure returns why the node does not work, or "".
func New(dataDir string, failure func() string) (*Upgrader, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find the file of this binary: %w", err)
	}
	u := &Upgrader{
		slot: upgrade.Slot{
			Dir: filepath.Join(dataDir, "upgrade"), Exe: upgrade.ExeOf(exe), Running: OwnBinary, // the file may have been replaced
			Own: sync.OnceValues(func() (string, error) { return upgrade.Sum(OwnBinary) }),
		},
		failure: failure, diskFailure: func() string { return health.FirstFailure(health.DiskProblems(dataDir)) }, restart: make(chan struct{}), local: http.NewServeMux(),
	}
	u.slot.Accept = func(ctx context.Context, file string) error {
		if err := canUnlock(dataDir)(ctx, file); err != nil {
			return err
		}
		return u.preflight(ctx, file)
	}
	u.shelf = rolling.Shelf{Dir: filepath.Join(u.slot.Dir, "programs"), Room: u.slot.Room}
	for pattern, handler := range u.routes() {
		u.local.Handle(pattern, handler)
	}
	return u, nil
}

// Problems reports an upgrade record that cannot be read or written.
func (u *Upgrader) Problems() []error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.recordErr == nil {
		return nil
	}
	return []error{u.recordErr}
}

// begin activates the staged binary and makes the process exit shortly, to restart as that binary. want is its SHA-256,
// or "" for any; request is stored in the record. Errors: errLater while another server is down or about to restart.
func (u *Upgrader) begin(ctx context.Context, want, request string) error {
	if !u.work.TryLock() {
		return fmt.Errorf("%w: this node is being upgraded", errLater)
	}
	u.setBusy(true) // before asking the peers, so that of two that begin together at least one sees the other
	err := u.tryStaged(context.WithoutCancel(ctx), want, request)
	if errors.Is(err, upgrade.ErrRestart) {
		time.AfterFunc(200*time.Millisecond, func() { u.once.Do(func() { close(u.restart) }) }) // after the response is sent
		return nil
	}
	u.release()
	return err
}

// Upgrading reports whether this node is about to restart, or tries a new binary.
func (u *Upgrader) Upgrading() bool {
	now, err := u.status()
	return err == nil && (now.Busy || now.State == upgrade.Trying)
}

func (u *Upgrader) setBusy(is bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.busy = is
}

func (u *Upgrader) tryStaged(ctx context.Context, want, request string) error {
	now, err := u.status()
	if err != nil {
		return err
	}
	u.mu.Lock()
	staged := u.staged
	u.mu.Unlock()
	switch {
	case now.State == upgrade.Trying:
		return fmt.Errorf("%w: this node has begun another version, which is to show that it works", errLater)
	case want != "" && want != staged.Sum && want == now.Kept:
		if staged, err = u.stagePrevious(ctx, want); err != nil {
			return err
		}
	case staged.Sum == "" || (want != "" && want != staged.Sum):
		return fmt.Errorf("%w: this node does not have the binary yet", errLater)
	}
	if err := u.checkPeers(ctx); err != nil {
		return err
	}
	if err := u.prepareMinor(ctx); err != nil {
		return err
	}
	if u.TakeTurn != nil {
		if err := u.TakeTurn(ctx); err != nil {
			return fmt.Errorf("%w: %w", errLater, err)
		}
	}
	err = u.slot.Begin(staged, request, time.Now())
	if errors.Is(err, upgrade.ErrRestart) {
		u.mu.Lock()
		u.recordErr = nil
		u.mu.Unlock()
	}
	return err
}

// stagePrevious stages the previous binary from the local copy. A power cut during an upgrade may have replaced that
// copy. The result is then errLater, and the status stops listing the binary as kept, so the caller uploads it.
func (u *Upgrader) stagePrevious(ctx context.Context, want string) (p upgrade.Program, err error) {
	file, err := os.Open(u.slot.Previous())
	if err == nil {
		defer file.Close()
		p, err = u.slot.Stage(ctx, file, want)
	}
	if errors.Is(err, fs.ErrNotExist) || (errors.Is(err, upgrade.ErrNotIt) && !errors.As(err, new(upgrade.Refusal))) {
		u.mu.Lock()
		u.lost = want
		u.mu.Unlock()
		return p, fmt.Errorf("%w: the version of before is not kept here any more: %v", errLater, err) //nolint:errorlint // ErrNotIt would make the failure permanent
	}
	return p, err
}

// stage stores a binary for begin.
func (u *Upgrader) stage(ctx context.Context, from io.Reader, want string) (upgrade.Program, error) {
	if !u.work.TryLock() {
		return upgrade.Program{}, fmt.Errorf("%w: this node is being given a binary already", errLater)
	}
	defer u.work.Unlock()
	binary, err := u.slot.Stage(ctx, from, want)
	if err != nil {
		return upgrade.Program{}, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.staged = binary
	return binary, nil
}

// OpenBinary opens the binary with this SHA-256 for another node, if this node runs it or has fetched it. Errors:
// fs.ErrNotExist.
func (u *Upgrader) OpenBinary(sum string) (io.ReadCloser, error) {
	own, err := u.slot.Current()
	switch {
	case err != nil:
		return nil, err
	case own == sum:
		return os.Open(OwnBinary)
	}
	return u.shelf.Open(sum)
}

func (u *Upgrader) status() (s rolling.Status, err error) {
	if s.Record, err = u.slot.Read(); err != nil {
		return s, err
	}
	if s.Running, err = u.slot.Current(); err != nil {
		return s, err
	}
	s.Ails = u.failure()
	s.Healthy, s.Arch = s.Ails == "", runtime.GOARCH
	canReturn := s.State == upgrade.Done && !u.previousTooOld()
	u.mu.Lock()
	defer u.mu.Unlock()
	if canReturn && s.From != u.lost {
		s.Kept = s.From
	}
	s.Staged, s.StagedVersion, s.Busy = u.staged.Sum, u.staged.Version, u.busy
	if u.recordErr != nil && s.State == upgrade.Trying { // the result could not be recorded
		if s.State = upgrade.Done; s.Running != s.To {
			s.State, s.Why = upgrade.Failed, u.recordErr.Error()
		}
	}
	return s, nil
}

// Shelf returns the store of the binaries that this node has fetched for others.
func (u *Upgrader) Shelf() rolling.Shelf { return u.shelf }

// Downloads returns the store of the binaries that are staged on this node.
func (u *Upgrader) Downloads() rolling.Downloads {
	return rolling.Downloads{Dir: filepath.Join(u.slot.Dir, "downloads"), Room: u.slot.Room}
}
