package site_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/admin"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
)

// databaseSite is three servers whose disks lose unsynced data. Clients on its LAN commit to its databases all the time.
type databaseSite struct {
	*shop
	all []*lab.Node
	lan database.DialFunc // dials from the router
}

// newDatabaseSite leaves the nodes off.
func newDatabaseSite(t *testing.T) *databaseSite {
	t.Helper()
	root, err := lab.Repository()
	must(t, err)
	image, err := database.BuildImage(t.Context(), filepath.Join(root, "out", "images"))
	if errors.Is(err, database.ErrNotInstalled) {
		t.Skip(err)
	}
	must(t, err)
	s := newShop(t, 3, lab.Options{DiskMB: 6000, Images: []string{image}})
	router, err := s.site.RouterPID()
	must(t, err)
	return &databaseSite{shop: s, all: s.site.Nodes(), lan: database.DialFunc(dialFrom(router))}
}

func (s *databaseSite) form(t *testing.T) {
	t.Helper()
	s.start(t, s.all...)
	s.awaitReady(t, 2*time.Minute, s.all...)
	s.awaitVoters(t, time.Minute, s.all[0], "n1", "n2", "n3")
}

func (s *databaseSite) node(name string) *lab.Node {
	return s.all[slices.IndexFunc(s.all, func(n *lab.Node) bool { return n.Hostname() == name })]
}

// databases is one app of a site, with a client for each engine.
type databases struct {
	*databaseSite
	app     database.App
	clients []*database.Client
}

func salesApp() database.App {
	return database.App{Name: "sales", Class: api.ClassName, Port: 30432, PostgresSize: "512Mi", SQLiteSize: "128Mi"}
}

// deploy returns once every client has an acknowledged commit. The clients run until the test ends.
func (s *databaseSite) deploy(t *testing.T, app database.App) *databases {
	t.Helper()
	d := &databases{databaseSite: s, app: app}
	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		if t.Failed() {
			d.describe(t)
		}
	})
	apply(t, s.all[0], app.Manifest())
	for _, engine := range database.Engines() {
		client := database.NewClient(app, engine, s.lan, addressesOf(s.all))
		eventually(t, 2*time.Minute, "the first start of "+string(engine), client.CreateTables)
		running.Go(func() { client.Run(t.Context()) })
		d.clients = append(d.clients, client)
	}
	d.awaitCommits(t, time.Minute, time.Now())
	return d
}

// describe logs what an operator would look at. It has its own context, because the test's has ended.
func (d *databases) describe(t *testing.T) {
	for _, n := range d.all {
		ctx, cancel := lab.Within(30*time.Second, "describing "+n.Name())
		out, err := n.Exec(ctx, "sh", "-c", "exec 2>&1; atoll status; atoll volume list; atoll kubectl get nodes,pods -o wide; "+
			"atoll kubectl get events | tail -n 15; tail -n 8 /var/log/pods/*_"+d.app.Pod()+"_*/*/*.log")
		cancel()
		t.Logf("%s (%v):\n%s", n.Name(), err, out)
	}
}

// awaitCommits waits until every database has acknowledged a commit that was sent after since, and returns how long
// after since the last of them did.
func (d *databases) awaitCommits(t *testing.T, limit time.Duration, since time.Time) (took time.Duration) {
	t.Helper()
	eventually(t, limit, "commits to "+d.app.Name, func(context.Context) error {
		for _, c := range d.clients {
			at, err := c.FirstAck(since)
			if err != nil {
				return err
			}
			took = max(took, at.Sub(since))
		}
		return nil
	})
	return took
}

// verify fails the test unless the databases take commits and have all that they ever acknowledged.
func (d *databases) verify(t *testing.T) {
	t.Helper()
	d.awaitCommits(t, 2*time.Minute, time.Now())
	d.askEach(t, (*database.Client).Verify)
}

func (d *databases) askEach(t *testing.T, ask func(*database.Client, context.Context) error) {
	t.Helper()
	for _, c := range d.clients {
		eventually(t, time.Minute, "checking "+string(c.Engine), func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, patient(15*time.Second))
			defer cancel()
			err := ask(c, ctx)
			if errors.Is(err, database.ErrDamaged) {
				t.Fatal(err)
			}
			return err
		})
	}
}

func (d *databases) setPace(pace database.Pace) {
	for _, c := range d.clients {
		c.SetPace(pace)
	}
}

// shell runs a script in the SQLite container, until it succeeds.
func (d *databases) shell(t *testing.T, n *lab.Node, script string) (out string) {
	t.Helper()
	eventually(t, 2*time.Minute, script, func(ctx context.Context) (err error) {
		if out, err = n.Exec(ctx, "atoll", "kubectl", "exec", d.app.Pod(), "-c", "sqlite", "--", "sh", "-ec", script); err != nil {
			sleep(t, time.Second)
		}
		return err
	})
	return out
}

// sessions are one connection for each client. They end when the pod does.
type sessions map[*database.Client]database.Session

// connect opens sessions through a node's address.
func (d *databases) connect(t *testing.T, dial database.DialFunc, n *lab.Node) sessions {
	t.Helper()
	open := sessions{}
	for _, c := range d.clients {
		eventually(t, time.Minute, "a session with "+string(c.Engine), func(ctx context.Context) (err error) {
			open[c], err = d.app.Connect(ctx, c.Engine, dial, n.Address())
			return err
		})
		t.Cleanup(open[c].Close)
	}
	return open
}

// commit sends a sale over each session at once, and returns the engines that acknowledged theirs.
func (s sessions) commit(ctx context.Context) (acknowledged []database.Engine) {
	answers := make(chan database.Engine)
	for c, session := range s {
		go func() {
			if c.Commit(ctx, session) != nil {
				answers <- ""
				return
			}
			answers <- c.Engine
		}()
	}
	for range s {
		if engine := <-answers; engine != "" {
			acknowledged = append(acknowledged, engine)
		}
	}
	return acknowledged
}

// wantOpen fails the test unless all sessions still commit, which shows that the databases were not restarted.
func (s sessions) wantOpen(t *testing.T) {
	t.Helper()
	if got := s.commit(within(t, time.Minute, "commits on old sessions")); len(got) != len(s) {
		t.Fatalf("of the sessions that were opened before, only those with %v commit", got)
	}
}

// wantRefused fails the test if a session commits within the given time.
func (s sessions) wantRefused(t *testing.T, limit time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if got := s.commit(ctx); len(got) > 0 {
		t.Fatalf("%v acknowledged a commit", got)
	}
}

func (d *databases) acknowledged() (commits int) {
	for _, c := range d.clients {
		commits += len(c.Acks())
	}
	return commits
}

func (d *databases) longestPause(since time.Time) (longest time.Duration) {
	for _, c := range d.clients {
		longest = max(longest, c.LongestPause(since))
	}
	return longest.Round(100 * time.Millisecond)
}

// awaitVolumes waits until a node lists both volumes of the app as want accepts them. PostgreSQL's comes first.
func (d *databases) awaitVolumes(t *testing.T, n *lab.Node, what string, want func(api.Volume) bool) (found []api.Volume) {
	t.Helper()
	eventually(t, 2*time.Minute, "the volumes of "+d.app.Name+" being "+what, func(ctx context.Context) error {
		// The socket behind `atoll volume list` is asked directly, because starting atoll for each poll costs much CPU.
		socket, err := n.HostPath("/run/atoll/status.sock")
		if err != nil {
			return err
		}
		volumes, err := admin.Client{Socket: socket}.List(ctx)
		if err != nil {
			return err
		}
		found = slices.DeleteFunc(slices.Clone(volumes), func(v api.Volume) bool {
			return !strings.HasSuffix(v.Claim, "-"+d.app.Pod()) || !want(v)
		})
		if len(found) != 2 {
			listed, err := json.Marshal(volumes)
			return errors.Join(fmt.Errorf("%s lists %s", n.Name(), listed), err)
		}
		return nil
	})
	slices.SortFunc(found, func(a, b api.Volume) int { return strings.Compare(a.Claim, b.Claim) })
	return found
}

func threeCurrent(v api.Volume) bool {
	return v.State == api.Healthy && len(v.Copies) == 3 && !slices.ContainsFunc(v.Copies, func(c api.Copy) bool { return c.State != api.Current })
}

// awaitHealthy waits until the volumes are mounted and have three current copies, and returns the writer's node.
func (d *databases) awaitHealthy(t *testing.T) (writer *lab.Node, volumes []api.Volume) {
	t.Helper()
	volumes = d.awaitVolumes(t, d.all[0], "healthy and mounted", func(v api.Volume) bool { return v.Mounted && threeCurrent(v) })
	return d.node(volumes[0].Owner), volumes
}

// awaitFailoverReady may take long: a node that failed repeatedly keeps its taint for up to five minutes.
func (d *databases) awaitFailoverReady(t *testing.T) (writer *lab.Node, volumes []api.Volume) {
	t.Helper()
	d.awaitReady(t, 2*time.Minute, d.all...)
	writer, _ = d.awaitHealthy(t)
	client, err := d.site.API(writer)
	must(t, err)
	defer client.Close()
	eventually(t, 6*time.Minute, "the site being ready for a failover", func(ctx context.Context) error {
		return client.CanFailOver(ctx, writer)
	})
	return d.awaitHealthy(t)
}
