package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Rejoin makes the stopped server with this data directory leave its datastore cluster. Its next start moves the data
// aside, generates a new key and asks the other servers of the site for membership.
func Rejoin(ctx context.Context, dataDir string) (string, error) {
	self, err := openStopped(ctx, dataDir)
	if err != nil {
		return "", err
	}
	survey, err := self.Survey(ctx)
	if err != nil {
		return "", fmt.Errorf("%w; nothing was changed", err)
	}
	other := survey.Others
	if other.Names == "" { // the operator's choice: this server comes from another site, or blank servers have formed the site anew
		other = survey.Visitors
	}
	switch {
	case survey.Same.Names != "":
		return "", remedy.Wrap(fmt.Errorf("this server still belongs to a datastore cluster with %s; nothing was changed", survey.Same.Names),
			"to discard that cluster, stop atoll on all of its servers first; otherwise start atoll here again")
	case other.Names == "":
		return "", remedy.Wrap(errors.New("no other datastore cluster of the site answers that this server could join; nothing was changed"), "switch its servers on, and check the cables between them and this one")
	}
	if err := self.StartOver(); err != nil {
		return "", err
	}
	summary := fmt.Sprintf("This server leaves its datastore cluster. Start it: it joins the site on %s as a new node, and moves its data aside to %s-given-up-of-...", other.Names, layout.New(dataDir).Datastore)
	return summary, audit(layout.New(dataDir), "member rejoin", summary)
}

// LeaveSite moves the server's datastore aside and removes its certificates. It can be repeated after a power cut at
// any point.
func LeaveSite(p layout.Paths, log *slog.Logger) error {
	if err := moveAside(p, log); err != nil {
		return err
	}
	if err := pki.RemoveServer(p.DataDir); err != nil {
		return fmt.Errorf("remove certificates of the former site: %w", err)
	}
	for _, file := range []string{p.BeganAlone, p.FenceReleased, p.QuorumContact, p.Recovered} {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// moveAside keeps the datastore for the operator, because it may hold data that no other server has. The keys move with
// it: its Secrets are unreadable without them, and the next site may use others. One copy is kept per cluster ID.
func moveAside(p layout.Paths, log *slog.Logger) error {
	if !exists(p.Datastore) { // already moved before a power cut; that copy must not be deleted
		return nil
	}
	of := "unknown-group"
	if id, err := datastore.GroupOf(p.Datastore); err == nil {
		of = fmt.Sprintf("group-%x", id)
	}
	for _, keys := range []string{p.ServerTLS, p.ServerCred} {
		if to := filepath.Join(p.Datastore, filepath.Base(keys)); exists(keys) && !exists(to) {
			if err := os.Rename(keys, to); err != nil {
				return fmt.Errorf("move the keys of the former site aside: %w", err)
			}
		}
	}
	aside := p.Datastore + "-given-up-of-" + of
	if err := os.RemoveAll(aside); err != nil {
		return err
	}
	if err := os.Rename(p.Datastore, aside); err != nil {
		return fmt.Errorf("move the former datastore aside: %w", err)
	}
	log.Warn("the datastore that this server had is kept aside", "folder", aside)
	return atomicfile.SyncDir(filepath.Dir(p.Datastore))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
