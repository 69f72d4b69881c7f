package rekeying

import (
	"cmp"
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

const (
	recordKey   = "/atoll/rekey"
	callTimeout = 10 * time.Second
)

// datastore implements rekey.Store and rekey.Members.
type datastore struct{ client *clientv3.Client }

func (d datastore) Load(ctx context.Context, stale bool) ([]byte, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var options []clientv3.OpOption
	if stale {
		options = append(options, clientv3.WithSerializable())
	}
	got, err := d.client.Get(ctx, recordKey, options...)
	if err != nil || len(got.Kvs) == 0 {
		return nil, 0, err
	}
	return got.Kvs[0].Value, got.Kvs[0].ModRevision, nil
}

func (d datastore) Save(ctx context.Context, data []byte, revision int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	unchanged := clientv3.Compare(clientv3.ModRevision(recordKey), "=", revision)
	done, err := d.client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(recordKey, string(data))).Commit()
	if err != nil {
		return 0, err
	} else if !done.Succeeded {
		return 0, errors.New("another server has changed the record")
	}
	return done.Header.Revision, nil
}

// watch also calls changed whenever a watch begins, which covers the changes between two watches.
func (d datastore) watch(ctx context.Context, changed func()) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
		for range d.client.Watch(ctx, recordKey, clientv3.WithCreatedNotify()) {
			changed()
		}
	}
}

func (d datastore) Servers(ctx context.Context) (servers []contract.Member, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := d.client.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range list.Members {
		key := formation.BoxOf(m.PeerURLs)
		// A member has no name before its first start.
		servers = append(servers, contract.Member{Name: cmp.Or(m.Name, identity.Short(key)), Key: key})
	}
	return servers, nil
}

func (d datastore) Remove(ctx context.Context, server contract.Member) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := d.client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if formation.BoxOf(m.PeerURLs) == server.Key {
			if _, err := d.client.MemberRemove(ctx, m.ID); err != nil {
				return err
			}
		}
	}
	return nil
}
