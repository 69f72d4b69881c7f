package liveness

import (
	"context"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// defaultKey is missing at sites that were founded before quick failover existed.
const defaultKey = "/atoll/failover"

// Mode decides between quick and patient failover. As a component it must be ready before the API server starts.
type Mode struct {
	KV       clientv3.KV
	Prefix   string // of the API server's keys
	Settings func() settings.Document
	Nodes    corelisters.NodeLister
	Version  string // of this binary

	quickByDefault atomic.Bool
}

// Quick reports whether the site wants quick failover, and all its servers run this version.
func (m *Mode) Quick() bool {
	if set := m.Settings().Accepted.Spec.Failover; set != settings.FailoverQuick && (set != "" || !m.quickByDefault.Load()) {
		return false
	}
	nodes, _ := m.Nodes.List(labels.Everything()) // listers do not fail
	return len(nodes) > 1 && !slices.ContainsFunc(nodes, func(n *corev1.Node) bool {
		_, server := n.Labels[registration.ServerLabel]
		return server && n.Annotations[rolling.VersionAnnotation] != m.Version
	})
}

// Name implements run.Component.
func (*Mode) Name() string { return "failover-mode" }

// Run implements run.Component.
func (m *Mode) Run(ctx context.Context, ready func()) error {
	// Only a server without data needs a leader here, and the datastore reports why it has none.
	for m.loadDefault(ctx) != nil {
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return nil
		}
	}
	ready()
	<-ctx.Done()
	return nil
}

func (m *Mode) loadDefault(ctx context.Context) error {
	// A new site writes the key before its first object, so a site with objects and no key is an old one.
	firstObject := path.Join("/", m.Prefix, "namespaces/kube-system")
	found, err := m.KV.Get(ctx, firstObject, clientv3.WithSerializable())
	if err == nil && len(found.Kvs) == 0 { // a joining server may only be behind
		found, err = m.KV.Get(ctx, firstObject)
	}
	if err == nil && len(found.Kvs) == 0 {
		_, err = m.KV.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(defaultKey), "=", 0)).
			Then(clientv3.OpPut(defaultKey, string(settings.FailoverQuick))).Commit()
	}
	if err == nil {
		found, err = m.KV.Get(ctx, defaultKey, clientv3.WithSerializable())
	}
	if err != nil {
		return fmt.Errorf("read the default failover mode: %w", err)
	}
	m.quickByDefault.Store(len(found.Kvs) > 0 && settings.Failover(found.Kvs[0].Value) == settings.FailoverQuick)
	return nil
}
