package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/status"
)

// surveyPort is told to the boxes that are asked: without one they do not answer. Nobody listens there while the server does not run.
const surveyPort = 6443

// openStopped opens the box of the server with this data folder, which must not run.
func openStopped(ctx context.Context, dataDir string) (*formation.Box, error) {
	if err := Stopped(ctx, DatastoreSocket, StatusSocket); err != nil {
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
	name, _ := os.Hostname() // for the logs of others
	return formation.OpenBox(formation.BoxConfig{
		DataDir: dataDir, Token: token, Name: strings.ToLower(name), Port: surveyPort, Addresses: func() []netip.Addr { return nil }, SkipLink: nodeip.NotLAN,
	}, slog.New(slog.DiscardHandler))
}

// RecoverSurvivor makes the server with this data folder, which must not run, a site of its own. The group gets a new id, the revision
// a jump: no member of before is heard, and no client takes old for new. It returns a sentence for the person who asked.
//
// Unless leaveLiving is set it refuses while the site goes on without this server, or could with it: a server that was cut off looks like the last one to whoever
// stands before it.
func RecoverSurvivor(ctx context.Context, dataDir string, leaveLiving bool) (string, error) {
	box, err := openStopped(ctx, dataDir)
	if err != nil {
		return "", err
	}
	if leaveLiving {
		return recoverBox(ctx, layout.New(dataDir), box, nil)
	}
	around, err := box.Survey(ctx)
	if err != nil {
		return "", fmt.Errorf("%w; nothing was changed", err)
	}
	same, other := around.Same, around.Others // visitors may be of another shop, or have begun anew without what this server has
	if same.Names != "" {
		self, members, err := datastore.MembersIn(ctx, layout.New(dataDir).Datastore)
		if err != nil { // nobody knows how many they would have to be
			members = nil
		}
		last, _ := keptIn(ctx, layout.New(dataDir).Datastore) // whether to make do with what was applied is for the recovery to say
		if err := needed(self, members, last, same); err != nil {
			return "", err
		}
	}
	if other.Names != "" {
		return "", remedy.Wrap(fmt.Errorf("the site goes on without this server, on %s; nothing was changed", other.Names),
			"have this server join it: `atoll member rejoin --yes`. To make another site of it all the same, switch the others off, or add --leave-living")
	}
	said, err := recoverBox(ctx, layout.New(dataDir), box, same.Boxes)
	if err == nil && same.Names != "" {
		said = "Too few for a majority are left with this server: " + same.Names + ". They join it as new nodes; `atoll status` reports if one has data that this server lacks. " + said // which may end with a list of keys
	}
	return said, err
}

// needed tells why a server whose log ends with last must not leave behind the others of its group that answer; nil when they are too few to go on, with it or
// without, and it has all that they have.
func needed(self uint64, members []*etcdserverpb.Member, last forming.Entry, answer formation.Met) error {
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
	case answer.Lives: // with members that have come since this server was cut off, so it does not know them
		return remedy.Wrap(fmt.Errorf("the site goes on without this server, or did a minute ago; %s answer; nothing was changed", answer.Names),
			"start atoll here again: it joins them. If they are too few to go on, do this again in a minute. To leave them behind all the same, switch them off, or add --leave-living")
	case answer.Most.After(last): // this server was off or cut off while the site went on, and has lost its vote since
		return remedy.Wrap(fmt.Errorf("%s has later changes than this server; nothing was changed", answer.With),
			"start atoll here again, and do this there. To lose those changes all the same, switch that server off, or add --leave-living")
	}
	return nil
}

// recoverBox does it. It can be repeated after a power cut anywhere in it. behind are boxes that answer and are too few to go on.
func recoverBox(ctx context.Context, p layout.Paths, box *formation.Box, behind []string) (string, error) {
	// The datastore and the record of the box change one after the other. Without the second the members of before are not told, so a power
	// cut between them must not be the end of it: the next start does all of it again.
	if err := atomicfile.Write(recoveringFile(p), []byte(strings.Join(behind, "\n")), 0o600); err != nil {
		return "", err
	}
	said, err := datastore.Recover(ctx, p.Datastore)
	if err != nil {
		return "", err
	}
	group, err := datastore.GroupOf(p.Datastore)
	if err != nil {
		return "", err
	}
	last, err := lastIn(ctx, p.Datastore)
	if err != nil {
		return "", err
	}
	if err := box.Recovered(group, last); err != nil {
		return "", err
	}
	if err := os.Remove(recoveringFile(p)); err != nil {
		return "", err
	}
	return said, audit(p, "member recover --last-survivor", said)
}

// lastIn is the last entry that a datastore has, which must not run.
func lastIn(ctx context.Context, dir string) (forming.Entry, error) {
	index, term, err := datastore.LastEntry(ctx, dir)
	return forming.Entry{Term: term, Index: index}, err
}

// keptIn is the last entry that a recovery of a datastore would keep, which must not run. Where its log is damaged or was moved away, it returns the last one that
// was applied together with the error of lastIn; none when that cannot be read either.
func keptIn(ctx context.Context, dir string) (forming.Entry, error) {
	last, err := lastIn(ctx, dir)
	if err != nil {
		last.Index, last.Term, _ = datastore.AppliedIn(ctx, dir)
	}
	return last, err
}

// Rejoin has the server with this data folder, which must not run, give up its group: its next start makes it a new box, which asks the other servers of
// the site for a seat. What it has is kept aside then.
func Rejoin(ctx context.Context, dataDir string) (string, error) {
	box, err := openStopped(ctx, dataDir)
	if err != nil {
		return "", err
	}
	around, err := box.Survey(ctx)
	if err != nil {
		return "", fmt.Errorf("%w; nothing was changed", err)
	}
	other := around.Others
	if other.Names == "" { // a person wants it: this box is from another shop, or the site was formed anew by blank boxes
		other = around.Visitors
	}
	switch {
	case around.Same.Names != "":
		return "", remedy.Wrap(fmt.Errorf("this server still belongs to a datastore cluster with %s; nothing was changed", around.Same.Names),
			"to discard that cluster, stop atoll on all of its servers first; otherwise start atoll here again")
	case other.Names == "":
		return "", remedy.Wrap(errors.New("no other datastore cluster of the site answers that this server could join; nothing was changed"), "switch its servers on, and check the cables between them and this one")
	}
	if err := box.StartOver(); err != nil {
		return "", err
	}
	said := fmt.Sprintf("This server leaves its datastore cluster. Start it: it joins the site on %s as a new node, and moves its data aside to %s-given-up-of-...", other.Names, layout.New(dataDir).Datastore)
	return said, audit(layout.New(dataDir), "member rejoin", said)
}

// recoveringFile is there while RecoverSurvivor is at work. It lists the boxes that it leaves behind.
func recoveringFile(p layout.Paths) string {
	return filepath.Join(filepath.Dir(p.Datastore), "recovering")
}

// finishRecovery ends what a power cut or an error has interrupted. If others of the group answer by now than those that were too few it takes it back, while there
// is a way: they may have traded on, and nobody asked for a second site beside theirs.
func (n *Node) finishRecovery(ctx context.Context) error {
	list, err := os.ReadFile(recoveringFile(n.paths))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	behind := strings.Fields(string(list))
	box, err := openStopped(ctx, n.cfg.DataDir)
	if err != nil {
		return err
	}
	around, err := box.Survey(ctx)
	if err != nil {
		return err
	}
	same := around.Same
	if same.Lives || slices.ContainsFunc(same.Boxes, func(box string) bool { return !slices.Contains(behind, box) }) {
		back, err := datastore.AbandonRecovery(ctx, n.paths.Datastore, box.Group())
		if err != nil {
			return fmt.Errorf("take back what `atoll member recover` began: %w", err)
		}
		if back {
			said := remedy.Wrap(fmt.Errorf("`atoll member recover` was interrupted and is taken back, for other servers answer: %s", same.Names),
				"nothing, if they are healthy; to continue without them, stop atoll here and run it again with --leave-living")
			n.log.Warn(said.Error())
			n.advise(func() []error { return []error{said} })
			return os.Remove(recoveringFile(n.paths))
		}
	}
	said, err := recoverBox(ctx, n.paths, box, behind)
	if err != nil {
		return fmt.Errorf("finish what `atoll member recover` began: %w", err)
	}
	n.log.Warn("the recovery that was interrupted is done", "result", said)
	return nil
}

// audit writes down who did what no API server has seen.
func audit(p layout.Paths, what, result string) error {
	line, err := json.Marshal(map[string]any{"time": time.Now().UTC(), "what": what, "result": result, "user": os.Getenv("SUDO_USER"), "uid": os.Getuid()})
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

// servers lists the members of the datastore for the status page.
func (s *siteServer) servers(ctx context.Context) []status.Server {
	if s.store == nil || !s.store.Status().Serving { // somebody else's datastore knows no servers, and an etcd is not even behind our socket
		return nil
	}
	list, err := s.members.Members(ctx)
	if err != nil {
		return nil
	}
	g := s.store.Status().Group
	var out []status.Server
	for _, m := range list {
		server := status.Server{ID: fmt.Sprintf("%x", m.ID), Box: formation.BoxOf(m.PeerURLs), Name: m.Name, Role: "voter", Leader: m.ID == g.Leader, Here: m.ID == g.ID}
		if m.IsLearner {
			server.Role = "learner"
		}
		switch {
		case server.Here:
			server.State = "alive"
		case g.Leader == g.ID || server.Leader: // a follower hears the leader only
			server.State = "silent"
			for _, p := range g.Peers {
				if p.ID == m.ID && p.Reachable {
					server.State = "alive"
				}
			}
		default:
			server.State = "unknown"
		}
		out = append(out, server)
	}
	return out
}
