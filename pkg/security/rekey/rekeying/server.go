package rekeying

import (
	"context"
	"fmt"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/security/rekey"
	"github.com/atollhq/atoll/pkg/volume/report"
)

// Site is what a server's rekey uses.
type Site struct {
	Box       *formation.Box
	Peers     *peers.Network
	Datastore *clientv3.Client
	Admin     kubernetes.Interface
	Leads     func() bool
	Volumes   func(context.Context) ([]api.Volume, error)
	Snapshots snapshot.Maker
}

// Server returns a server's component and its problems. The component must not wait for the API server, which cannot
// read the Secrets that a server with the new keys has written.
func (s *Service) Server(site Site) (run.Component, func() []error) {
	store, key := datastore{site.Datastore}, site.Box.Fingerprint()
	server := rekey.NewServer(rekey.Config{
		Key: key, Disk: s.disk, Store: store, Members: store, Kube: site.Admin, Leads: site.Leads, Log: s.log,
		Nodes: nodes{self: key, disk: s.disk, lan: site.Box.Client(), network: site.Peers},
		CheckRemoval: func(ctx context.Context, nodes []string) error {
			volumes, err := site.Volumes(ctx)
			if err != nil {
				return fmt.Errorf("list the replicated volumes: %w", err)
			}
			return checkCopies(volumes, nodes)
		},
		PublishSnapshotKey: func(ctx context.Context) error { return snapshot.PublishKey(ctx, site.Datastore, s.disk.DataDir) },
		ReplaceIngressCA: func(ctx context.Context, id string) (string, bool, error) {
			return certs.ReplaceCA(ctx, site.Admin, id)
		},
		SaveSnapshot: func(ctx context.Context) error {
			_, err := site.Snapshots.Save(ctx, "rekey")
			return err
		},
	})
	s.server.Store(server)
	return run.Func("rekey", func(ctx context.Context, ready func()) error {
		ctx, cancel := context.WithCancel(ctx)
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel()
		watching.Go(func() { store.watch(ctx, s.notify) })
		ready()
		return s.loop(ctx, server.Reconcile)
	}), server.Problems
}

func checkCopies(volumes []api.Volume, removed []string) error {
	leaves := func(c api.Copy) bool { return slices.Contains(removed, c.Node) }
	for _, v := range volumes {
		kept := slices.ContainsFunc(v.Copies, func(c api.Copy) bool { return !leaves(c) && c.State == api.Current })
		if i := slices.IndexFunc(v.Copies, leaves); i >= 0 && !kept && !v.Lost && v.State != api.Filling {
			return remedy.Wrap(fmt.Errorf("no remaining server has a current copy of %s", report.NameOf(v)),
				"check `atoll volume list`; to give up that copy, run `atoll member remove --abandon-volumes --yes %s` first", v.Copies[i].Node)
		}
	}
	return nil
}
