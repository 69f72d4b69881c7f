// Package agent makes a site what the hub wants it to be, and keeps it so without the hub.
//
// It runs in the process of every server of a site and works on one of them at a time, the leader of the site's datastore. The leader holds
// the channel, fetches what the hub wants, and applies it. The others copy what was accepted to their own disks, so that any of them can go
// on after a power cut, with the line to the hub cut too.
//
// A release is accepted when its document is signed by a key of the hub and all of its bundles are here and have their digests: then it is
// written to the site's datastore and from there to each server's disk. A release that arrived in part changes nothing.
// Each changed app is then staged while its previous release runs, and activated when its images are on the nodes and
// the site's windows allow it.
//
// Each app is applied by itself (server-side apply: definitions first, then the rest; a dry run of all before the first change), so that
// one that fails says why in a line while the others go on. What an app has put into the cluster is in its inventory; it is written before
// the first change and after the last, so that a cut in between forgets no object. Objects that left the app are deleted, but for kinds that hold
// data, unless the app allows it. Objects are watched: what somebody else changes or deletes is put right within seconds.
//
// On disk, below Dir: blobs/ (bundles and documents by digest) and releases/ (which documents were accepted, the last three).
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/hostupdate"
	"github.com/atollhq/atoll/fleet/agent/images"
	"github.com/atollhq/atoll/fleet/agent/images/imagefetch"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/agent/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/contract/traffic"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

// LabelApp is on what the agent applies.
const LabelApp = takeover.LabelApp

// KV is the site's datastore, as far as the agent needs it. Keys are its own; values may have 512 KiB.
type KV interface {
	// Get returns a value and its revision; nil and 0 when there is none.
	Get(ctx context.Context, key string) (value []byte, revision int64, err error)
	// Put writes a value if the revision of the present one is still that; any revision when it is negative.
	Put(ctx context.Context, key string, value []byte, revision int64) (ok bool, err error)
	Delete(ctx context.Context, key string) error
	List(ctx context.Context, prefix string) (keys []string, err error)
}

// Identity is who the site is for the hub; *enrol.Keeper is one.
type Identity interface {
	Identity() (enrol.Identity, bool)
	Renew()
}

// Volumes lists the site's replicated volumes.
type Volumes interface {
	List(ctx context.Context) ([]volumeapi.Volume, error)
}

// Config is what an agent needs.
type Config struct {
	Hub      string // URL
	Roots    []byte // by which the hub was known before the site had enrolled, PEM; empty: the authorities of the machine
	Identity Identity
	Node     string
	// Leading tells whether this server is the one that works, and in which term of the datastore. A term only tells one time of leading
	// from the next: after a restore the datastore counts them anew.
	Leading func() (term uint64, ok bool)
	// Kube is the site's API, with all rights: apps bring anything.
	Kube     *rest.Config
	KV       KV
	Dir      string
	Versions wire.Versions
	Proxy    func(*http.Request) (*url.URL, error) // nil: from the environment
	// ExtraRoots returns further CAs for the hub, PEM, before each connection. It may be nil.
	ExtraRoots func() []byte
	// Reach is the highest role that people get here who come through the hub; access.None keeps them out.
	Reach access.Role
	Log   *slog.Logger
	// Diagnose writes the site's support archive. It may be nil.
	Diagnose http.Handler
	// Sessions serves shells, tunnels and reboots. It is nil in an adopted cluster, which refuses them.
	Sessions http.Handler
	// Services is nil on a site that can neither export nor import Services.
	Services *Services
	// NodeFlags are this server's settings for wire.NodeSettings. With nil, as in an adopted cluster, none are reported.
	NodeFlags map[string]string
	// VirtualIP returns the site's virtual IP, or the zero address. It may be nil.
	VirtualIP func() netip.Addr
	// Stager puts the images of a release on the nodes before its activation. Without one, pods pull their images.
	Stager staging.Stager
	// Datastore returns the datastore's cluster ID, which a restore changes. It is nil in an adopted cluster.
	Datastore func(context.Context) (uint64, error)
	// Volumes and Backups are nil on a site that cannot have replicated volumes.
	Volumes Volumes
	Backups volumeapi.Backups
	// Trade returns the site's verdict. It is nil in an adopted cluster.
	Trade func(context.Context) wire.Trade
	// CheckTimeout returns the longest timeout among the trade checks. It may be nil.
	CheckTimeout func() time.Duration
	// HurryChecks makes the trade checks run every second, for the next few seconds. It may be nil.
	HurryChecks func()
	// Requests reads what the ingress has counted. It is nil in an adopted cluster.
	Requests traffic.Reader
	// Uptime returns how long ago the machine has booted. With nil, the agent's own start counts as a boot.
	Uptime func() (time.Duration, error)
	// Devices returns the site's devices. It is nil in an adopted cluster.
	Devices func(context.Context) (wire.Devices, error)
	// PowerGate, if set, says why the site's power allows no change now, or returns "".
	PowerGate func() string
	// Operations are those that releases and runs take turns with. It is nil in an adopted cluster.
	Operations operation.Site
	// Uplink returns spec.uplink of the SiteSettings, or nil. It may be nil.
	Uplink func() *settings.Uplink
	// HostUpdates returns the steps of host updates for one term as the leader. It is nil in an adopted cluster.
	HostUpdates func() (hosts.Step, error)
	// Now is the site's clock, by which windows and holds are judged; nil is time.Now.
	Now func() time.Time

	// Pace is how the agent takes its time; zero values are for sites, tests have less patience.
	Pace Pace
}

func (c Config) forWorker() worker.Config {
	return worker.Config{
		Kube: c.Kube, KV: c.KV, Identity: c.Identity, Volumes: c.Volumes, Adopted: c.Versions.Adopted, KeepLogs: c.Reach > access.None,
		Operations: c.Operations, Requests: c.Requests, Now: c.Now, Pace: pace.Intervals(c.Pace), Log: c.Log,
	}
}

func (c Config) forImages() images.Config {
	return images.Config{Stager: c.Stager, Identity: c.Identity, Pace: pace.Intervals(c.Pace), Log: c.Log}
}

func (c Config) forReport() report.Config {
	return report.Config{
		Node: c.Node, Dir: c.Dir, Kube: c.Kube, Volumes: c.Volumes, Backups: c.Backups,
		Pace: pace.Intervals(c.Pace), Log: c.Log,
	}
}

// Pace are the times of an agent.
type Pace struct {
	Leading  time.Duration // between two looks at who leads; 1 s
	Mirror   time.Duration // between two looks of the others at what was accepted; 10 s
	Health   time.Duration // between two looks at an app that is not healthy yet; 3 s
	Steady   time.Duration // that pods of a new release have to be well before it counts as healthy; 10 s
	Probe    time.Duration // between two looks at rules that nothing announces, such as HTTP; 30 s
	Verify   time.Duration // between two comparisons of everything; 1 h
	Retry    time.Duration // first pause after a failure, doubled up to 60 times; 5 s
	Report   time.Duration // changes within it go in one report; 2 s
	Hello    time.Duration // between two hellos when nothing happens; 6 h
	Silent   time.Duration // that the channel is gone before the other servers are told; 1 min
	Usage    time.Duration // between two looks at what the boxes use, and twice as long between two reports of it; 5 min
	Progress time.Duration // between two reports of how many bytes are staged; 15 s
}

func (p *Pace) defaults() {
	set := func(d *time.Duration, to time.Duration) {
		if *d == 0 {
			*d = to
		}
	}
	set(&p.Leading, time.Second)
	set(&p.Mirror, 10*time.Second)
	set(&p.Health, 3*time.Second)
	set(&p.Steady, 10*time.Second)
	set(&p.Probe, 30*time.Second)
	set(&p.Verify, time.Hour)
	set(&p.Retry, 5*time.Second)
	set(&p.Report, 2*time.Second)
	set(&p.Hello, 6*time.Hour)
	set(&p.Silent, time.Minute)
	set(&p.Usage, 5*time.Minute)
	set(&p.Progress, 15*time.Second)
}

// Agent is the site's side. It is a run.Component.
type Agent struct {
	cfg   Config
	log   *slog.Logger
	store *content.Store
	depot *depot.Depot
	reach http.Handler
	began time.Time

	vouched  time.Time // when this server last told the hub of the leader's uplink; used by Run alone
	handedIn uint64    // the epoch whose leader has this server's gap; used by Run alone

	moving sync.RWMutex // held for reading while a release is fetched or a backup is written; see freeze

	mu      sync.Mutex
	channel *channel.Client // while this server leads
	worker  *worker.Worker  // as well
	talk    *talk           // as well
}

// New opens the folder of the agent and starts nothing.
func New(cfg Config) (*Agent, error) {
	cfg.Pace.defaults()
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Uplink == nil {
		cfg.Uplink = func() *settings.Uplink { return nil }
	}
	store, err := content.Open(filepath.Join(cfg.Dir, "blobs"))
	if err != nil {
		return nil, err
	}
	a := &Agent{cfg: cfg, log: cfg.Log, store: store, began: time.Now()}
	remote := reach.SiteConfig{Kube: cfg.Kube, Most: cfg.Reach, Diagnose: cfg.Diagnose, FailureLog: a.failureLog, Log: cfg.Log}
	if a.reach, err = reach.NewSite(remote); err != nil {
		return nil, err
	}
	if cfg.Operations != nil {
		cfg.Operations.UseFleet(a.facts)
	}
	a.depot, err = depot.Open(filepath.Join(cfg.Dir, "releases"), store, cfg.KV, cfg.Log)
	return a, err
}

// Name implements run.Component.
func (a *Agent) Name() string { return "fleet-agent" }

// Run implements run.Component. It is ready at once: a site does not wait for its hub.
func (a *Agent) Run(ctx context.Context, ready func()) error {
	ready()
	var wg sync.WaitGroup
	defer wg.Wait()
	diskCtx, stopDisk := context.WithCancel(ctx)
	defer stopDisk()
	wg.Go(func() { a.publishFlags(diskCtx) })
	if !a.cfg.Versions.Adopted { // a pod's directory says nothing about the node's data disk
		wg.Go(func() { report.PublishDisk(diskCtx, a.cfg.forReport()) })
	}
	for ctx.Err() == nil {
		if term, ok := a.cfg.Leading(); ok {
			if epoch, err := a.nextEpoch(ctx); err == nil {
				// Taking the number may have lasted until another server leads, which this one would shut out with a higher one.
				if now, still := a.cfg.Leading(); still && now == term {
					a.lead(ctx, term, epoch)
				}
				continue
			} else if ctx.Err() == nil {
				a.log.Debug("waiting for the datastore", "err", err)
			}
		}
		if err := a.follow(ctx); err != nil {
			a.log.Debug("accepted release not copied yet", "err", err)
		}
	}
	return nil
}

// follow copies what was accepted until this server leads.
func (a *Agent) follow(ctx context.Context) error {
	copyCtx, cancel := context.WithTimeout(ctx, time.Minute)
	err := a.depot.Mirror(copyCtx)
	cancel()
	vouchCtx, cancel := context.WithTimeout(ctx, time.Minute)
	if err := a.vouch(vouchCtx); err != nil {
		a.log.Debug("the hub is not told of the leader's uplink", "err", err)
	}
	cancel()
	if err := a.handInGap(ctx); err != nil {
		a.log.Debug("the leader lacks this server's part of the timeline", "err", err)
	}
	until := time.Now().Add(a.cfg.Pace.Mirror)
	for time.Now().Before(until) && retry.Sleep(ctx, a.cfg.Pace.Leading) {
		if _, leads := a.cfg.Leading(); leads {
			break
		}
	}
	return err
}

const keyEpoch = "epoch"

// nextEpoch takes a number that is higher than that of every agent of the site before. It is what keeps an agent that does not know yet that it
// no longer leads from undoing what the next one does. It is in the datastore with all that it protects, so that a restore leaves no higher one behind.
func (a *Agent) nextEpoch(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	text, revision, err := a.cfg.KV.Get(ctx, keyEpoch)
	if err != nil {
		return 0, err
	}
	last, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil && text != nil {
		return 0, fmt.Errorf("read the epoch of the agent: %w", err)
	}
	ok, err := a.cfg.KV.Put(ctx, keyEpoch, strconv.AppendUint(nil, last+1, 10), revision)
	if err == nil && !ok {
		err = errors.New("another server of the site begins to work for the hub at this moment")
	}
	return last + 1, err
}

// lead works until another server leads.
func (a *Agent) lead(ctx context.Context, term, epoch uint64) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	a.log.Info("this server works for the hub", "epoch", epoch)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()

	hub := a.cfg.hubURL()
	states := report.NewStates()
	work := worker.New(a.cfg.forWorker(), a.depot, states, epoch)
	boxes := report.NewNodes(a.cfg.forReport(), func() { pace.Poke(states.Changed) })
	sets := images.New(a.cfg.forImages(), a.depot, work)
	talk := newTalk(a, states, boxes, a.newUplink(ctx, sets, states), epoch)
	restarts := a.newRestarts(epoch)
	if restarts != nil {
		wg.Go(func() { restarts.Run(ctx) })
	}
	talk.judge = a.cfg.newJudge(work, restarts, epoch, a.uptime())
	if talk.judge != nil {
		work.Verdict, work.NodeTransition = talk.verdict.Now, talk.boxes.LastTransition
	}
	recovery := newRecovery(a.cfg, work, talk)
	talk.activator = activator.New(activator.Config{
		Progress: sets.Progress, Activated: talk.activated(work), ForgetFailure: work.ForgetFailure, PowerGate: a.cfg.PowerGate,
		Operations: a.cfg.Operations, Trade: a.cfg.Trade,
		Hello: func() { pace.Poke(talk.poked) }, Online: func() bool { return talk.client.Status().Online },
		Identity: a.cfg.Identity, Now: a.cfg.Now, Pace: pace.Intervals(a.cfg.Pace), Log: a.log, Judge: talk.judge,
	}, a.depot, states)
	a.mu.Lock()
	a.channel, a.worker, a.talk = talk.client, work, talk
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		a.channel, a.worker, a.talk = nil, nil, nil
		a.mu.Unlock()
	}()
	wg.Go(func() { talk.activator.Run(ctx) })
	wg.Go(func() {
		source := imagefetch.New(imagefetch.Config{HTTP: talk.http, Base: channel.BaseURL, Log: a.log})
		sets.Run(ctx, source, talk.activator.Wake, talk.runImages.With(recovery.guestImages))
	})
	talk.runImages.Changed = func() { pace.Poke(work.ReleasesChanged()) }
	wg.Go(func() { talk.runs.Run(ctx) })
	wg.Go(func() { talk.run(ctx) })
	wg.Go(func() { talk.uplink.Run(ctx) })
	if talk.journal != nil {
		wg.Go(func() { talk.journal.Run(ctx) })
	}
	wg.Go(func() { work.Run(ctx) })
	wg.Go(func() { boxes.Run(ctx) })
	wg.Go(func() { talk.orders.storage.Run(ctx) })
	wg.Go(func() {
		talk.verdict.Run(ctx, talk.judgedTrade(work), talk.awaitNextVerdict, func() { pace.Poke(states.Changed) })
	})
	wg.Go(func() { talk.devices.Run(ctx, a.cfg.Devices, a.cfg.Pace.Health, func() { pace.Poke(states.Changed) }) })
	wg.Go(func() { recovery.run(ctx) })
	wg.Go(func() {
		talk.hosts.Run(ctx, hostupdate.Config{
			Lead: a.cfg.HostUpdates, Gate: a.UpgradeGate, Reach: a.cfg.Reach, Changed: func() { pace.Poke(states.Changed) }, Log: a.log,
		})
	})
	wg.Go(func() { talk.services.run(ctx) })
	wg.Go(func() {
		if err := reach.Keep(ctx, a.cfg.Kube, a.cfg.Reach, a.cfg.Pace.Verify, a.log); err != nil {
			a.log.Error("people of the hub have no roles on this site", "err", err)
		}
	})
	wg.Go(func() { a.tellOthers(ctx, talk) })
	wg.Go(func() { a.followMoves(ctx, talk) })
	for turn := (wire.Turn{}); retry.Sleep(ctx, a.cfg.Pace.Leading); {
		if now := turns.Report(a.cfg.Operations); now != turn {
			turn = now
			work.Wake() // deadlines and metric rules pause
			pace.Poke(states.Changed)
		}
		if a.cfg.hubURL() != hub { // the next term tells the new hub everything
			return
		}
		if now, ok := a.cfg.Leading(); !ok || now != term {
			a.log.Info("this server no longer works for the hub", "epoch", epoch)
			return
		}
	}
}

// Status is what the agent has to say, for the status page of the site.
type Status struct {
	Leads      bool             `json:"leads"`
	Hub        string           `json:"hub"`
	Channel    *channel.Status  `json:"channel,omitempty"`
	Release    string           `json:"release,omitempty"`
	Generation int64            `json:"generation,omitempty"`
	Apps       []wire.AppStatus `json:"apps,omitempty"`
}

// Status returns it.
func (a *Agent) Status() Status {
	s := Status{Hub: a.cfg.hubURL()}
	if d := a.depot.Current(); d != nil {
		s.Release, s.Generation = d.Release, d.Generation
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.channel != nil {
		ch := a.channel.Status()
		s.Leads, s.Channel = true, &ch
		s.Apps, _ = a.talk.states.All()
	}
	return s
}

// ProgramURL is where the hub has the program of that SHA-256, for requests through an Agent.
func ProgramURL(sum string) string {
	return channel.BaseURL + wire.PathBlobs + "sha256:" + sum
}

// RoundTrip sends a request over the site's connection to the hub, which this server holds while it leads.
func (a *Agent) RoundTrip(r *http.Request) (*http.Response, error) {
	if writesBackup(r) {
		a.moving.RLock()
		defer a.moving.RUnlock()
	}
	a.mu.Lock()
	line := a.channel
	a.mu.Unlock()
	if line == nil {
		return nil, channel.ErrOffline
	}
	return line.RoundTrip(r)
}

// BytesPerSecond is the site's budget for bulk transfers, as the hub last gave it; 0 is no limit.
func (a *Agent) BytesPerSecond() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.talk == nil {
		return 0
	}
	return a.talk.budget.Load()
}

// Online tells whether this server is connected to the hub and the two have understood each other.
func (a *Agent) Online() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.talk != nil && a.talk.greeted.Load() && a.talk.client.Status().Online
}

// Retry connects to the hub at once, because the identity of the site has changed.
func (a *Agent) Retry() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.channel != nil {
		a.channel.Retry()
	}
}

// Troubles are for the status page: a hub that does not take the site, and apps that are not well, each in a line.
func (a *Agent) Troubles() []error {
	var out []error
	if err := a.depot.Problem(); err != nil {
		out = append(out, err)
	}
	s := a.Status()
	if s.Channel != nil && s.Channel.Refused != nil && !expired(s.Channel) {
		out = append(out, s.Channel.Refused)
	}
	if s.Channel != nil && s.Channel.Untrusted != nil {
		out = append(out, s.Channel.Untrusted)
	}
	if s.Channel != nil && s.Channel.Intercepted != nil {
		out = append(out, s.Channel.Intercepted)
	}
	a.mu.Lock()
	talk := a.talk
	a.mu.Unlock()
	if talk == nil {
		return out
	}
	out = append(out, talk.orders.problems()...)
	for _, app := range talk.states.Running() {
		if app.State == wire.StateFailed || app.State == wire.StateDegraded || app.State == wire.StateHeld || app.State == wire.StateRolledBack {
			out = append(out, fmt.Errorf("app %s is %s: %s", app.Name, app.State, app.Text))
		}
	}
	return out
}
