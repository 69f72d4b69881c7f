package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// Restore completes `atoll snapshot restore`, which leaves the site's keys, its token and the datastore content in a
// file. If that file exists, Restore creates a cluster of one from it for the other servers to join, and returns the
// new membership. Otherwise it returns m.
func Restore(ctx context.Context, p layout.Paths, name string, self *formation.Box, m formation.Membership, log *slog.Logger) (formation.Membership, error) {
	if !exists(p.PendingRestore) {
		return m, nil
	}
	log.Info("the site is restored from a snapshot")
	// A datastore here is left from an interrupted attempt: the restore command moved the live one aside.
	if err := os.RemoveAll(p.Datastore); err != nil {
		return m, fmt.Errorf("begin the restore anew: %w", err)
	}
	// Former servers that come back learn from the origin which cluster this one replaces.
	origin, index, term, err := datastore.SnapshotOrigin(ctx, p.PendingRestore)
	if err != nil {
		return m, err
	}
	revision, err := datastore.Restore(ctx, p.Datastore, p.PendingRestore, name, formation.PeerURL(m.Self.Box))
	if err != nil {
		return m, remedy.Wrap(fmt.Errorf("restore the site's objects: %w", err), "run `atoll snapshot restore --replace` with another snapshot")
	}
	clusterID, err := datastore.GroupOf(p.Datastore)
	if err != nil {
		return m, err
	}
	if err := self.Recovered(clusterID, forming.Entry{Term: term, Index: index}, origin); err != nil {
		return m, err
	}
	if err := atomicfile.Write(p.Restored, []byte(time.Now().UTC().Format(time.RFC3339)+"\n"), 0o600); err != nil {
		return m, err
	}
	if err := os.RemoveAll(filepath.Dir(p.PendingRestore)); err != nil {
		return m, fmt.Errorf("end the restore: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(filepath.Dir(p.PendingRestore))); err != nil {
		return m, err
	}
	log.Info("the site is restored", "revision", revision)
	m.Group, m.Joined, m.Lived = clusterID, true, true
	return m, nil
}

// Cleanup deletes, after a restore, the Node objects of the servers that the site had when the snapshot was taken. Those
// servers are not coming back. The Node objects of agents stay.
type Cleanup struct {
	Marker   string // the file that Restore left; removed when the cleanup is done
	NodeName string
	Client   kubernetes.Interface
	Confirm  func(context.Context) error                      // succeeds while the datastore has quorum
	Members  func(context.Context) (map[uint64]string, error) // fingerprints by member ID
	Log      *slog.Logger
}

// Component returns the component that retries the cleanup until it succeeds.
func (c Cleanup) Component() run.Component {
	return run.Func("restored", func(ctx context.Context, ready func()) error {
		ready()
		for exists(c.Marker) {
			err := c.once(ctx)
			if err == nil {
				break
			}
			c.Log.Debug("nodes of before are not forgotten yet", "err", err)
			if !retry.Sleep(ctx, 2*time.Second) {
				return nil
			}
		}
		<-ctx.Done()
		return nil
	})
}

func (c Cleanup) once(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := c.Confirm(ctx); err != nil {
		return err
	}
	fingerprints, err := c.Members(ctx)
	if err != nil {
		return err
	}
	present := map[string]bool{}
	for _, fingerprint := range fingerprints {
		present[fingerprint] = true
	}
	nodes, err := c.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	kube := members.KubeNodes{Client: c.Client, Log: c.Log}
	var errs []error
	for _, node := range nodes.Items {
		fingerprint := node.Annotations[members.BoxAnnotation]
		if fingerprint == "" || present[fingerprint] {
			continue
		}
		if node.Name == c.NodeName { // this server claims the object as soon as it is Ready
			errs = append(errs, errors.New("the node object of this node is still that of another one"))
			continue
		}
		errs = append(errs, kube.Forget(ctx, node.Name, fingerprint))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := os.Remove(c.Marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
