package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/internal/health"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/snapshot"
	"github.com/atollhq/atoll/pkg/version"
)

// snapshotPath is where a server offers its snapshots to the other servers of the site.
const snapshotPath = "/v1-atoll/snapshots"

// snapshotPlan is what the owner wants, parsed.
type snapshotPlan struct {
	schedule   snapshot.Schedule
	recipients []age.Recipient
	bucket     *snapshot.Bucket // nil: none
}

func newSnapshotPlan(cfg config.Config) (p snapshotPlan, err error) {
	if !cfg.DisableSnapshots {
		if p.schedule, err = snapshot.ParseSchedule(cfg.SnapshotSchedule); err != nil {
			return p, err
		}
	}
	if p.recipients, err = snapshot.ParseRecipients(cfg.SnapshotRecipients); err != nil || cfg.SnapshotS3 == "" {
		return p, err
	}
	p.bucket, err = newBucket(cfg)
	return p, err
}

// newBucket is where copies go that are kept outside of the shop.
func newBucket(cfg config.Config) (*snapshot.Bucket, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone() //nolint:forcetypeassert // it is one
	if cfg.SnapshotS3CAFile != "" {
		text, err := os.ReadFile(cfg.SnapshotS3CAFile)
		roots := x509.NewCertPool()
		if err == nil && !roots.AppendCertsFromPEM(text) {
			err = errors.New("no certificate is in it")
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("read the CA of the bucket's endpoint: %w", err), "name a file of certificates (PEM) in snapshot-s3-ca-file")
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return snapshot.NewBucket(cfg.SnapshotS3, cfg.SnapshotS3Region, func() (snapshot.Keys, error) { return snapshot.ReadKeys(cfg.SnapshotS3Keys) }, transport)
}

// snapshotMaker saves the site as this server has it.
func (n *Node) snapshotMaker(site *siteServer, plan snapshotPlan) snapshot.Maker {
	return snapshot.Maker{
		DataDir: n.cfg.DataDir, Site: site.token.Site(), Node: n.cfg.NodeName, Program: version.Version,
		Datastore: snapshot.FromEtcd(site.client), Check: datastore.CheckSnapshot, Recipients: plan.recipients, Folder: snapshot.Folder{Dir: n.cfg.SnapshotPath()},
	}
}

// addSnapshots adds what saves the site by schedule and keeps copies on all servers.
func (n *Node) addSnapshots(g *run.Group, site *siteServer, plan snapshotPlan, store *run.Handle) {
	keeper := snapshot.NewKeeper(snapshot.KeeperConfig{
		Maker:    n.snapshotMaker(site, plan),
		Schedule: plan.schedule, Keep: n.cfg.SnapshotRetention, Leading: site.leads.Settled,
		Share: func(ctx context.Context) error {
			_, err := snapshot.ShareKey(ctx, site.client, n.cfg.DataDir)
			return err
		},
		Record:  func(ctx context.Context) (snapshot.Record, error) { return snapshot.ReadRecord(ctx, site.client) },
		Outside: plan.bucket != nil || len(n.cfg.SnapshotCopies) > 0,
		Places:  func() []snapshot.Place { return n.snapshotPlaces(site, plan.bucket) },
	}, n.log)
	n.trouble(keeper.Problems)
	n.advise(keeper.Notes)
	g.Add(keeper, run.Needs(store), run.Restartable())
}

// snapshotPlaces are the other servers, and the folders and the bucket that the owner named.
func (n *Node) snapshotPlaces(site *siteServer, bucket *snapshot.Bucket) (places []snapshot.Place) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	list, err := site.members.Members(ctx)
	if err != nil {
		n.log.Debug("snapshots are not copied to other servers now", "err", err)
	}
	for _, m := range list {
		if box := formation.BoxOf(m.PeerURLs); box != "" && box != site.box.Fingerprint() {
			places = append(places, snapshot.Place{Name: m.Name, Store: remoteSnapshots{box, site.box.Client()}})
		}
	}
	for _, dir := range n.cfg.SnapshotCopies {
		share := snapshot.Folder{Dir: dir, Share: true}
		places = append(places, snapshot.Place{Name: dir, Store: share, SignerOf: share.SignerOf})
	}
	if bucket != nil {
		places = append(places, snapshot.Place{Name: bucket.Name(), Store: bucket, SignerOf: bucket.SignerOf})
	}
	return places
}

// offerSnapshots answers the other servers of the site, which put copies here and fetch those of this one. The routes are in the patterns of
// http.ServeMux.
func offerSnapshots(folder snapshot.Folder) map[string]http.Handler {
	routes := map[string]http.Handler{}
	handle := func(pattern string, serve func(w http.ResponseWriter, r *http.Request) error) {
		routes[pattern] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := serve(w, r); err != nil {
				code := http.StatusInternalServerError
				if errors.Is(err, snapshot.ErrNone) || errors.Is(err, fs.ErrNotExist) {
					code = http.StatusNotFound
				}
				http.Error(w, err.Error(), code)
			}
		})
	}
	handle("GET "+snapshotPath, func(w http.ResponseWriter, r *http.Request) error {
		infos, err := folder.List(r.Context())
		if err != nil {
			return err
		}
		w.Header().Set("Content-Type", "application/json")
		return json.NewEncoder(w).Encode(infos)
	})
	handle("GET "+snapshotPath+"/{name}", func(w http.ResponseWriter, r *http.Request) error {
		file, err := folder.Get(r.Context(), r.PathValue("name"))
		if err != nil {
			return err
		}
		defer file.Close()
		_, _ = io.Copy(w, file) // whoever reads it finds out what is missing
		return nil
	})
	handle("PUT "+snapshotPath+"/{name}", func(_ http.ResponseWriter, r *http.Request) error {
		return folder.Put(r.Context(), r.PathValue("name"), r.Body)
	})
	handle("DELETE "+snapshotPath+"/{name}", func(_ http.ResponseWriter, r *http.Request) error {
		return folder.Delete(r.Context(), r.PathValue("name"))
	})
	return routes
}

// remoteSnapshots are those on another server.
type remoteSnapshots struct {
	box    string
	client *http.Client
}

// List implements snapshot.Store.
func (s remoteSnapshots) List(ctx context.Context) (infos []snapshot.Info, err error) {
	body, err := s.call(ctx, http.MethodGet, "", nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, 1<<20)).Decode(&infos); err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	return infos, nil
}

// Put implements snapshot.Store.
func (s remoteSnapshots) Put(ctx context.Context, name string, from io.Reader) error {
	return s.do(ctx, http.MethodPut, name, from)
}

// Get implements snapshot.Store.
func (s remoteSnapshots) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.call(ctx, http.MethodGet, name, nil)
}

// Delete implements snapshot.Store.
func (s remoteSnapshots) Delete(ctx context.Context, name string) error {
	return s.do(ctx, http.MethodDelete, name, nil)
}

func (s remoteSnapshots) do(ctx context.Context, method, name string, body io.Reader) error {
	answer, err := s.call(ctx, method, name, body)
	if err != nil {
		return err
	}
	return answer.Close()
}

func (s remoteSnapshots) call(ctx context.Context, method, name string, body io.Reader) (io.ReadCloser, error) {
	path := snapshotPath
	if name != "" {
		path += "/" + url.PathEscape(name)
	}
	r, err := http.NewRequestWithContext(ctx, method, formation.PathOn(s.box, path), body)
	if err != nil {
		return nil, err
	}
	answer, err := s.client.Do(r)
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err // without the URL, which is a fingerprint
	}
	if err != nil {
		return nil, remedy.Wrap(health.PeerDown(err), "switch that server on; copies are made as soon as it answers")
	}
	if answer.StatusCode == http.StatusOK {
		return answer.Body, nil
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4<<10))
	err = fmt.Errorf("the other server says %s: %s", answer.Status, bytes.TrimSpace(text))
	if answer.StatusCode == http.StatusNotFound && name != "" {
		err = fmt.Errorf("%w: %w", snapshot.ErrNone, err)
	}
	return nil, err
}
