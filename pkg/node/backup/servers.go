package backup

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
)

// Servers implements sitebackup.Servers.
type Servers struct {
	Store *datastore.Store
	HTTP  *http.Client
}

// Client returns the client for the results of URL.
func (s Servers) Client() *http.Client { return s.HTTP }

// URL returns the base URL of a server by its node name, or of the leader for "".
func (s Servers) URL(_ context.Context, node string) (string, error) {
	leader := s.Store.Status().Group.Leader
	for _, m := range s.Store.Members() {
		if (m.ID == leader && node == "") || (m.Name == node && node != "") {
			return formation.PathOn(formation.BoxOf(m.PeerURLs), ""), nil
		}
	}
	return "", fmt.Errorf("%s is not a server of the site", node)
}

// Identity is how this server appears to other servers.
type Identity interface {
	Fingerprint() string
	Client() *http.Client
}

// Destinations are where a server copies its snapshots.
type Destinations struct {
	Self        Identity
	Members     func(context.Context) ([]*etcdserverpb.Member, error)
	Directories []string
	Bucket      *snapshot.Bucket // nil if none is configured
	// Paused, if set, reports whether the bucket is left out because the uplink is metered.
	Paused func() bool
	Log    *slog.Logger
}

// List returns the other servers, then the configured directories and bucket.
func (d Destinations) List() (places []snapshot.Place) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	list, err := d.Members(ctx)
	if err != nil {
		d.Log.Debug("snapshots are not copied to other servers now", "err", err)
	}
	for _, m := range list {
		if fingerprint := formation.BoxOf(m.PeerURLs); fingerprint != "" && fingerprint != d.Self.Fingerprint() {
			places = append(places, snapshot.Place{Name: m.Name, Store: Peer(fingerprint, d.Self.Client())})
		}
	}
	for _, dir := range d.Directories {
		share := snapshot.Folder{Dir: dir, Share: true}
		places = append(places, snapshot.Place{Name: dir, Store: share, SignerOf: share.SignerOf})
	}
	if d.Bucket != nil && (d.Paused == nil || !d.Paused()) {
		places = append(places, snapshot.Place{Name: d.Bucket.Name(), Store: d.Bucket, SignerOf: d.Bucket.SignerOf})
	}
	return places
}
