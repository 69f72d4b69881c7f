// Package rekey replaces every key that the nodes of a site share, so that a stolen disk opens nothing any more.
//
// The leader advances a record in the datastore through idempotent steps. Each node stages the new keys on its disk,
// and installs them during a restart once the record has committed to them. DESIGN.md has the crash analysis.
package rekey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	format     = versioned.Format(1) // of the record, and of staged keys
	stuckAfter = 3 * time.Minute
)

// ErrRestart asks for a restart of the process, which then calls Disk.Install.
var ErrRestart = errors.New("the site has new keys")

// Store holds the record of the latest rekey.
type Store interface {
	// Load returns revision 0 if there is no record. With stale set, Load needs no quorum.
	Load(ctx context.Context, stale bool) (data []byte, revision int64, err error)
	// Save fails unless the record is still at the given revision, and returns the new one.
	Save(ctx context.Context, data []byte, revision int64) (int64, error)
}

// Members are the datastore's members.
type Members interface {
	Servers(ctx context.Context) ([]contract.Member, error)
	Remove(ctx context.Context, server contract.Member) error
}

// Nodes calls the Disk of a node. The connection to a server must prove the member's key.
type Nodes interface {
	Describe(ctx context.Context, node contract.Member) (Description, error)
	Stage(ctx context.Context, node contract.Member, d Delivery) error
}

// Config is what a Server needs.
type Config struct {
	Key     string // this server's node key
	Disk    *Disk
	Store   Store
	Members Members
	Nodes   Nodes
	Kube    kubernetes.Interface // as administrator
	Leads   func() bool
	// CheckRemoval fails if data would be lost with these nodes.
	CheckRemoval func(ctx context.Context, nodes []string) error
	// PublishSnapshotKey makes this server's key file and the datastore's copy equal. The newer key wins.
	PublishSnapshotKey func(context.Context) error
	// ReplaceIngressCA acts once for each id. external reports a CA that the owner supplied, which stays.
	ReplaceIngressCA func(ctx context.Context, id string) (fingerprint string, external bool, err error)
	SaveSnapshot     func(context.Context) error
	Log              *slog.Logger
}

// Server is one server's share of a rekey. It implements contract.Site.
type Server struct {
	cfg Config

	mu   sync.Mutex
	last contract.Status
	// since is when this process first saw the step. A stored time would be wrong after a power cut.
	since time.Time
}

// NewServer starts nothing.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg} }

// record holds no secret, because a server that is yet to be removed may read it.
type record struct {
	contract.Status
	KeepIngressCA bool        `json:"keepIngressCA,omitempty"`
	Pods          []types.UID `json:"pods,omitempty"` // started with the old CA

	revision int64
}

func (s *Server) load(ctx context.Context, stale bool) (*record, error) {
	data, revision, err := s.cfg.Store.Load(ctx, stale)
	r := &record{revision: revision}
	if err == nil && revision != 0 {
		if err = format.Check("the record", data); err == nil {
			err = json.Unmarshal(data, r)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the state of the rekey: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.ID != s.last.ID || r.Step != s.last.Step {
		s.since = time.Now()
	}
	s.last = r.Status
	return r, nil
}

func (s *Server) save(ctx context.Context, r *record) error {
	data, err := format.Marshal(r)
	if err != nil {
		return err
	}
	revision, err := s.cfg.Store.Save(ctx, data, r.revision)
	if err != nil {
		return fmt.Errorf("record the state of the rekey: %w", err)
	}
	r.revision = revision
	return nil
}

// Status implements contract.Site.
func (s *Server) Status(ctx context.Context) (contract.Status, error) {
	_, err := s.load(ctx, true)
	return s.lastStatus(), err
}

func (s *Server) lastStatus() contract.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.last
	status.Stuck = status.Active() && time.Since(s.since) > stuckAfter
	if status.Stuck && status.Waiting == "" {
		status.Waiting, status.Remedy = "no leader reports progress", "switch on every server that the rekey keeps"
	}
	return status
}

// Problems reports a rekey that is under way or stuck.
func (s *Server) Problems() []error {
	switch status := s.lastStatus(); {
	case status.Stuck:
		return []error{remedy.Wrap(fmt.Errorf("the rekey is stuck at step %s: %s", status.Step, status.Waiting),
			"%s", status.Remedy)}
	case status.Active():
		return []error{remedy.Wrap(fmt.Errorf("a rekey is under way, at step %s", status.Step),
			"keep all nodes switched on; `sudo atoll site rekey --status` shows the progress")}
	}
	return nil
}
