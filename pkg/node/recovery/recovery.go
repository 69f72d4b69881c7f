// Package recovery brings a server back after quorum loss, a split brain or a restore from a snapshot.
//
// Every operation is a series of idempotent steps. A marker on disk makes the next start repeat an interrupted one.
package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// surveyPort is announced to the surveyed nodes, which do not answer without a port. Nothing listens on it while the
// server is stopped.
const surveyPort = 6443

// openStopped opens the formation state of the server with this data directory, which must be stopped.
func openStopped(ctx context.Context, dataDir string) (*formation.Box, error) {
	if err := Stopped(ctx, layout.DatastoreSocket, layout.StatusSocket); err != nil {
		return nil, err
	}
	p := layout.New(dataDir)
	text, err := os.ReadFile(p.SiteToken)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("this machine is no server of a site: %w", err), "name its data directory with --data-dir")
	}
	token, err := sitetoken.Parse(string(text))
	if err != nil {
		return nil, err
	}
	if !state.Exists(p.Datastore) {
		return nil, remedy.Wrap(errors.New("this server has no datastore yet"), "start it: it joins the site, or forms it with others")
	}
	name, _ := os.Hostname() // only for the logs of the surveyed nodes
	return formation.OpenBox(formation.BoxConfig{
		DataDir: dataDir, Token: token, Name: strings.ToLower(name), Port: surveyPort, Addresses: func() []netip.Addr { return nil }, SkipLink: nodeip.NotLAN,
	}, slog.New(slog.DiscardHandler))
}

// Survivor makes the stopped server with this data directory the only member of its datastore cluster, and returns a
// summary for the operator. The cluster gets a new ID and the revision jumps, so former members are ignored and no
// client mistakes old data for new.
//
// Unless leaveLiving is set, Survivor refuses while the site runs without this server or could run with it: to an
// operator, a partitioned server looks like the last survivor.
func Survivor(ctx context.Context, dataDir string, leaveLiving bool) (string, error) {
	if err := Stopped(ctx, layout.DatastoreSocket, layout.StatusSocket); err != nil {
		return "", remedy.Instead(err, "add --restart, or %s; in a remote shell use --restart only", remedy.Of(err))
	}
	self, err := openStopped(ctx, dataDir)
	if err != nil {
		return "", err
	}
	if leaveLiving {
		return recoverServer(ctx, layout.New(dataDir), self, nil)
	}
	survey, err := self.Survey(ctx)
	if err != nil {
		return "", fmt.Errorf("%w; nothing was changed", err)
	}
	same, other := survey.Same, survey.Others // visitors may belong to another site, or have started over without this server's data
	if same.Names != "" {
		id, members, err := datastore.MembersIn(ctx, layout.New(dataDir).Datastore)
		if err != nil { // the size of a quorum is unknown
			members = nil
		}
		last, _ := LastKept(ctx, layout.New(dataDir).Datastore) // the recovery decides whether the applied entries suffice
		if err := refuseIfNeeded(id, members, last, same); err != nil {
			return "", err
		}
	}
	if other.Names != "" {
		return "", remedy.Wrap(fmt.Errorf("the site goes on without this server, on %s; nothing was changed", other.Names),
			"have this server join it: `atoll member rejoin --yes`. To make another site of it all the same, switch the others off, or add --leave-living")
	}
	summary, err := recoverServer(ctx, layout.New(dataDir), self, same.Boxes)
	if err == nil && same.Names != "" {
		summary = "Too few for a majority are left with this server: " + same.Names + ". They join it as new nodes; `atoll status` reports if one has data that this server lacks. " + summary // last, because it may end with a list of keys
	}
	return summary, err
}

// refuseIfNeeded returns why a server whose log ends at last must not abandon the members that answered. It returns nil
// if they cannot reach quorum, with or without this server, and have no later entries.
func refuseIfNeeded(self uint64, members []*etcdserverpb.Member, last forming.Entry, answer formation.Met) error {
	voters, here := 0, 0
	for _, m := range members {
		if m.IsLearner {
			continue
		}
		voters++
		if m.ID == self || slices.Contains(answer.Boxes, formation.BoxOf(m.PeerURLs)) {
			here++
		}
	}
	switch {
	case here > voters/2 || voters == 0:
		return remedy.Wrap(fmt.Errorf("this server is not the last one, for others answer: %s; nothing was changed", answer.Names),
			"start atoll here again: they go on together. To leave them behind all the same, switch them off, or add --leave-living")
	case answer.Lives: // with members that joined after this server was partitioned
		return remedy.Wrap(fmt.Errorf("the site goes on without this server, or did a minute ago; %s answer; nothing was changed", answer.Names),
			"start atoll here again: it joins them. If they are too few to go on, do this again in a minute. To leave them behind all the same, switch them off, or add --leave-living")
	case answer.Most.After(last): // the site went on while this server was away, and has since taken its vote
		return remedy.Wrap(fmt.Errorf("%s has later changes than this server; nothing was changed", answer.With),
			"start atoll here again, and do this there. To lose those changes all the same, switch that server off, or add --leave-living")
	}
	return nil
}

// recoverServer performs the recovery, and can be repeated after a power cut at any point. behind are the fingerprints
// of the servers that answered but are too few for quorum.
func recoverServer(ctx context.Context, p layout.Paths, self *formation.Box, behind []string) (string, error) {
	// The datastore and the formation record change in two steps. Former members learn of the recovery only from the
	// record, so after a power cut between the steps the marker makes the next start repeat both.
	if err := atomicfile.Write(markerFile(p), []byte(strings.Join(behind, "\n")), 0o600); err != nil {
		return "", err
	}
	summary, err := datastore.Recover(ctx, p.Datastore)
	if err != nil {
		return "", err
	}
	clusterID, err := datastore.GroupOf(p.Datastore)
	if err != nil {
		return "", err
	}
	last, err := lastEntry(ctx, p.Datastore)
	if err != nil {
		return "", err
	}
	if err := self.Recovered(clusterID, last); err != nil {
		return "", err
	}
	contact, err := markRecovered(p)
	if err != nil {
		return "", err
	}
	summary = contact.Describe() + survivor.BackupHint + summary
	if err := os.Remove(markerFile(p)); err != nil {
		return "", err
	}
	return summary, audit(p, "member recover --last-survivor", summary)
}

// lastEntry returns the last log entry of a stopped datastore.
func lastEntry(ctx context.Context, dir string) (forming.Entry, error) {
	index, term, err := datastore.LastEntry(ctx, dir)
	return forming.Entry{Term: term, Index: index}, err
}

// LastKept returns the last entry that a recovery of the stopped datastore in dir would keep. If the log is damaged or
// missing, it returns the error together with the last applied entry, or with the zero entry if that is unreadable too.
func LastKept(ctx context.Context, dir string) (forming.Entry, error) {
	last, err := lastEntry(ctx, dir)
	if err != nil {
		last.Index, last.Term, _ = datastore.AppliedIn(ctx, dir)
	}
	return last, err
}

// markerFile exists while a recovery is in progress, and lists the servers that it leaves behind.
func markerFile(p layout.Paths) string {
	return filepath.Join(filepath.Dir(p.Datastore), "recovering")
}

// Resume finishes a recovery that a power cut or an error interrupted. If further members answer by now, Resume undoes
// the recovery while it still can and passes an explanation to note: those members may have accepted writes, and
// finishing would cause a split brain. Before that, Resume runs the recovery for which Service has restarted atoll.
func Resume(ctx context.Context, p layout.Paths, note func(error), log *slog.Logger) error {
	if err := runRequested(ctx, p, note, log); err != nil {
		return err
	}
	list, err := os.ReadFile(markerFile(p))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	behind := strings.Fields(string(list))
	self, err := openStopped(ctx, p.DataDir)
	if err != nil {
		return err
	}
	survey, err := self.Survey(ctx)
	if err != nil {
		return err
	}
	same := survey.Same
	if same.Lives || slices.ContainsFunc(same.Boxes, func(peer string) bool { return !slices.Contains(behind, peer) }) {
		undone, err := datastore.AbandonRecovery(ctx, p.Datastore, self.Group())
		if err != nil {
			return fmt.Errorf("take back what `atoll member recover` began: %w", err)
		}
		if undone {
			summary := remedy.Wrap(fmt.Errorf("`atoll member recover` was interrupted and is taken back, for other servers answer: %s", same.Names),
				"nothing, if they are healthy; to continue without them, stop atoll here and run it again with --leave-living")
			log.Warn(summary.Error())
			note(summary)
			return os.Remove(markerFile(p))
		}
	}
	summary, err := recoverServer(ctx, p, self, behind)
	if err != nil {
		return fmt.Errorf("finish what `atoll member recover` began: %w", err)
	}
	log.Warn("the recovery that was interrupted is done", "result", summary)
	return nil
}

// auditRecord is one line of recover.log.
type auditRecord struct {
	Result string    `json:"result"`
	Time   time.Time `json:"time"`
	UID    int       `json:"uid"`
	User   string    `json:"user"`
	What   string    `json:"what"`
}

// audit logs an operation that no API server has seen.
func audit(p layout.Paths, what, result string) error {
	line, err := json.Marshal(auditRecord{Time: time.Now().UTC(), What: what, Result: result, User: os.Getenv("SUDO_USER"), UID: os.Getuid()})
	if err != nil {
		return err
	}
	file := filepath.Join(filepath.Dir(p.AuditLog), "recover.log")
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write down the recovery: %w", err)
	}
	_, err = f.Write(append(line, '\n'))
	return errors.Join(err, f.Sync(), f.Close())
}

// Stopped returns nil if nothing listens on the sockets. Pass the status socket too: a node that is waiting for the
// other servers of its site has no datastore yet.
func Stopped(ctx context.Context, sockets ...string) error {
	for _, socket := range sockets {
		if conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "unix", socket); err == nil {
			_ = conn.Close() // nothing was written
			return remedy.Wrap(errors.New("atoll runs on this machine"), "stop it first: `%s`", config.InstalledService(config.ServiceFile).To("stop"))
		}
	}
	return nil
}
