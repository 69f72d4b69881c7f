package fetch

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/atollhq/atoll/internal/remedy"
)

// maxAnonymousBytes bounds what one anonymous Fetcher downloads and keeps.
const maxAnonymousBytes = 256 << 20

// Anonymous returns a Fetcher for addresses that an untrusted author chose. It reads what f has stored, but keeps its
// own downloads in dir. It sends no credential, and calls a host that is not configured only at a public address.
func (f *Fetcher) Anonymous(dir string) *Fetcher {
	anonymous := New(Config{
		Dir: dir, Shared: storeOf{f}, Offline: f.cfg.Offline, HubCharts: f.cfg.HubCharts, Unpack: f.cfg.Unpack,
		HostsHint: f.cfg.HostsHint + "; only a push or a plan with --trusted uses logins and keys",
		Hosts: func(ctx context.Context) (hosts []Host, err error) {
			if f.cfg.Hosts == nil {
				return nil, nil
			}
			all, err := f.cfg.Hosts(ctx)
			for _, h := range all {
				hosts = append(hosts, Host{Name: h.Name, CA: h.CA, PlainHTTP: h.PlainHTTP, Teams: h.Teams})
			}
			return hosts, err
		},
	})
	anonymous.downloaded = new(atomic.Int64)
	return anonymous
}

func (f *Fetcher) isAnonymous() bool { return f.downloaded != nil }

// count refuses a download that takes an anonymous Fetcher over its limit.
func (f *Fetcher) count(data []byte) error {
	if f.isAnonymous() && f.downloaded.Add(int64(len(data))) > maxAnonymousBytes {
		return remedy.Wrap(fmt.Errorf("a plan downloads at most %d MiB", maxAnonymousBytes>>20), "add fewer charts and bases at a time")
	}
	return nil
}

// ReadOnly returns a view of shared storage that drops writes. shared may be nil.
func ReadOnly(shared Shared) Shared { return storeOf{New(Config{Shared: shared})} }

// storeOf reads what a Fetcher has stored, and leaves even the times of last use as they are.
type storeOf struct{ f *Fetcher }

// Get implements Shared.
func (s storeOf) Get(ctx context.Context, name string) ([]byte, error) {
	if s.f.cfg.Dir != "" {
		if data, err := os.ReadFile(filepath.Join(s.f.cfg.Dir, "remote", name)); err == nil {
			return data, nil
		}
	}
	if s.f.cfg.Shared == nil {
		return nil, nil
	}
	return s.f.cfg.Shared.Get(ctx, name)
}

// Put implements Shared.
func (storeOf) Put(context.Context, string, []byte) error { return nil }
