package vip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// learn finds out the address when none was given: what the site remembers, or, on the leader, a free one. It goes on looking,
// because another server may choose, and because the site may have moved to another subnet.
func (h *Holder) learn(ctx context.Context) {
	if h.cfg.Address.IsValid() {
		return
	}
	backoff := retry.Backoff{First: 200 * time.Millisecond, Max: memoryPause}
	pause := backoff.Next()
	for ctx.Err() == nil {
		known := h.Status().Address
		addr, err := h.remembered(ctx)
		if err != nil && ctx.Err() == nil {
			h.failed(err)
		}
		if err == nil && addr.IsValid() && addr != known {
			h.log.Info("the site's address is known", "address", addr)
			h.known(addr)
			backoff.Reset()
			pause = backoff.Next()
		}
		retry.Sleep(ctx, pause)
		pause = backoff.Next()
		if known.IsValid() {
			pause = 10 * memoryPause
		}
	}
}

// remembered loads the address, and chooses one if this server leads and there is none that fits.
func (h *Holder) remembered(ctx context.Context) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	addr, err := h.cfg.Memory.Load(ctx)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("load the site's address: %w", err)
	}
	if _, leading := h.cfg.Leadership.Term(); !leading {
		return addr, nil
	}
	subnet, taken, err := h.cfg.LAN.Subnet()
	if err != nil {
		return addr, err
	}
	if addr.IsValid() && subnet.Contains(addr) {
		return addr, nil
	}
	free, err := h.free(ctx, subnet, taken)
	if err != nil {
		return addr, err
	}
	return h.cfg.Memory.Save(ctx, addr, free)
}

// free probes for an address that nobody has.
func (h *Holder) free(ctx context.Context, subnet netip.Prefix, taken []netip.Addr) (netip.Addr, error) {
	list, err := candidates(subnet, taken)
	if err != nil {
		return netip.Addr{}, err
	}
	for _, a := range list {
		for _, pace := range []Pace{quick(), slow()} { // most of those that are taken answer the quick one
			stranger, err := h.cfg.LAN.Probe(ctx, a, pace)
			if err != nil {
				return netip.Addr{}, fmt.Errorf("look for a free address: %w", err)
			}
			if stranger != nil {
				break
			}
			if pace == slow() {
				return a, nil
			}
		}
	}
	return netip.Addr{}, remedy.Wrap(fmt.Errorf("%d addresses from the top of %s are all taken", len(list), subnet), "name a free address with --vip")
}

// inDatastore remembers the address under a key of the datastore, beside the objects of Kubernetes.
type inDatastore struct {
	client *clientv3.Client
	key    string
}

// InDatastore returns a memory in the site's own datastore.
func InDatastore(client *clientv3.Client) Memory { return inDatastore{client, "/atoll/vip"} }

func (m inDatastore) Load(ctx context.Context) (netip.Addr, error) {
	got, err := m.client.Get(ctx, m.key, clientv3.WithSerializable())
	if err != nil || len(got.Kvs) == 0 {
		return netip.Addr{}, err
	}
	addr, err := netip.ParseAddr(string(got.Kvs[0].Value))
	if err != nil {
		return netip.Addr{}, remedy.Wrap(fmt.Errorf("key %s of the datastore: %w", m.key, err), "name an address with --vip")
	}
	return addr, nil
}

func (m inDatastore) Save(ctx context.Context, old, addr netip.Addr) (netip.Addr, error) {
	unchanged := clientv3.Compare(clientv3.CreateRevision(m.key), "=", 0)
	if old.IsValid() {
		unchanged = clientv3.Compare(clientv3.Value(m.key), "=", old.String())
	}
	done, err := m.client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(m.key, addr.String())).Else(clientv3.OpGet(m.key)).Commit()
	switch {
	case err != nil:
		return netip.Addr{}, fmt.Errorf("remember the site's address: %w", err)
	case done.Succeeded:
		return addr, nil
	case len(done.Responses) == 1 && len(done.Responses[0].GetResponseRange().Kvs) == 1:
		return netip.ParseAddr(string(done.Responses[0].GetResponseRange().Kvs[0].Value))
	}
	return netip.Addr{}, errors.New("remember the site's address: another server changed it meanwhile")
}
