package cli

import (
	"context"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/formation"
)

// hubRekeyer returns a rekeyer that lacks only its Keeper and NoOrders.
func hubRekeyer(dataDir string, a *agent.Agent, datastore clientv3.Cluster) (*enrol.Rekeyer, error) {
	key, err := formation.LoadIdentity(dataDir)
	return &enrol.Rekeyer{
		NodeKey: key.Certificate,
		Refused: func() bool { // a thief's session supersedes that of the site
			c := a.Status().Channel
			return c != nil && (c.Refused != nil || strings.Contains(c.Error, channel.ErrSuperseded.Error()))
		},
		Members: func(ctx context.Context) (map[uint64]string, error) {
			list, err := datastore.MemberList(ctx, clientv3.WithSerializable())
			if err != nil {
				return nil, err
			}
			names := map[uint64]string{}
			for _, m := range list.Members {
				names[m.ID] = m.Name
			}
			return names, nil
		},
	}, err
}
