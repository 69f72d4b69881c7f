// Package store reads and writes images in a node's containerd, blob by blob. It does not know where blobs come from.
//
// All state is in containerd. An image that the site has placed here has a hold: an image record of its own, which
// refers to every blob and, while it is pinned, keeps the kubelet's garbage collector away. See ../DESIGN.md.
package store

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/defaults"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/loop"
)

// Arch is this node's architecture.
const Arch = runtime.GOARCH

// Config describes the node's containerd.
type Config struct {
	Socket, Snapshotter string
	Root                string // containerd's root directory, whose file system must keep free space
	Downloads           string // directory of partial downloads from the hub
	Node                string // for messages
}

// Store is the node's containerd. Its methods may be called concurrently.
type Store struct {
	cfg     Config
	client  *containerd.Client
	images  cri.ImageServiceClient
	runtime cri.RuntimeServiceClient
	disk    func() (disk, error)

	mu     sync.Mutex
	locked map[string]chan struct{}
}

// New returns a Store that connects on first use, and again after containerd has restarted.
func New(cfg Config) (*Store, error) {
	conn, err := grpc.NewClient("unix://"+cfg.Socket,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // a socket for root alone
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(defaults.DefaultMaxRecvMsgSize)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: 5 * time.Second,
		}))
	if err != nil {
		return nil, fmt.Errorf("connect to containerd: %w", err)
	}
	client, err := containerd.NewWithConn(conn)
	if err != nil {
		return nil, fmt.Errorf("connect to containerd: %w", err)
	}
	return &Store{
		cfg: cfg, client: client, images: cri.NewImageServiceClient(conn), runtime: cri.NewRuntimeServiceClient(conn),
		disk: func() (disk, error) { return statDisk(cfg.Root) }, locked: map[string]chan struct{}{},
	}, nil
}

// Close ends the connection.
func (s *Store) Close() error { return s.client.Close() }

// CRI returns containerd's own image service.
func (s *Store) CRI() cri.ImageServiceClient { return s.images }

// Lock waits until no other caller has key, or ctx ends.
func (s *Store) Lock(ctx context.Context, key string) (unlock func(), err error) {
	for {
		s.mu.Lock()
		released, taken := s.locked[key]
		if !taken {
			released = make(chan struct{})
			s.locked[key] = released
		}
		s.mu.Unlock()
		if !taken {
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.locked, key)
				close(released)
			}, nil
		}
		if !loop.Wait(ctx, released) {
			return nil, ctx.Err()
		}
	}
}

func inNamespace(ctx context.Context) context.Context { return namespaces.WithNamespace(ctx, "k8s.io") }

// labelDraft names the hold for which a lease collects blobs.
const labelDraft = "atoll.dev/draft"

// draftLifetime bounds what an abandoned download occupies when no assignment releases it.
const draftLifetime = 7 * 24 * time.Hour

func draftID(k Key) string { return "atoll-draft-" + digest.FromString(k.record()).Encoded()[:32] }

// Draft returns a context under which blobs, whole or partial, survive garbage collection and reboots until Hold is
// called for k, or Release is called without k.
func (s *Store) Draft(ctx context.Context, k Key) (context.Context, error) {
	ctx = inNamespace(ctx)
	_, err := s.client.LeasesService().Create(ctx,
		leases.WithID(draftID(k)), leases.WithExpiration(draftLifetime), leases.WithLabel(labelDraft, k.record()))
	if err != nil && !errdefs.IsAlreadyExists(err) {
		return nil, fmt.Errorf("create a lease in containerd: %w", err)
	}
	return leases.WithLease(ctx, draftID(k)), nil
}

// scratch returns a context under which new content and snapshots live until done is called.
func (s *Store) scratch(ctx context.Context) (_ context.Context, done func(...leases.DeleteOpt), _ error) {
	ctx = inNamespace(ctx)
	lease, err := s.client.LeasesService().Create(ctx, leases.WithRandomID(), leases.WithExpiration(6*time.Hour))
	if err != nil {
		return nil, nil, fmt.Errorf("create a lease in containerd: %w", err)
	}
	return leases.WithLease(ctx, lease.ID), func(opts ...leases.DeleteOpt) { s.dropLease(ctx, lease.ID, opts...) }, nil
}

// dropLease also works after ctx has ended. A lease that stays behind expires.
func (s *Store) dropLease(ctx context.Context, id string, opts ...leases.DeleteOpt) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	_ = s.client.LeasesService().Delete(ctx, leases.Lease{ID: id}, opts...)
}
