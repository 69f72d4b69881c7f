package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// Controller brings the boxes of the site to the version that the ClusterVersion names. It works on one server at a time. A version that does not work on a box is
// not tried again until something else is wanted.
type Controller struct {
	Versions dynamic.Interface // may read the ClusterVersion and write its status
	API      kubernetes.Interface
	Client   *http.Client // reaches the status socket of this box
	Report   func(ctx context.Context) (status.Report, error)
	Save     func(ctx context.Context) error // saves the site
	// Here opens the program of that SHA-256 if this box runs it or has it on the shelf.
	Here  func(sum string) (io.ReadCloser, error)
	Shelf Shelf
	// Downloads has the binaries that were staged before the ClusterVersion named them. It may be zero.
	Downloads Downloads
	// Hub is where programs come from that have no URL, by their SHA-256; false without a hub.
	Hub func(sum string) (Source, bool)
	// Online tells whether the hub answers this site; false without a hub.
	Online func() bool
	// Download fetches binaries that have a URL; nil is http.DefaultClient.
	Download *http.Client
	// Gate may postpone the upgrade before each node; nil never does. A server that joins later does not wait for it.
	Gate Gate
	Log  *slog.Logger
}

const (
	tryAgain    = time.Minute
	writeAgain  = 5 * time.Second
	joinedEvery = 5 * time.Minute
	saveEvery   = 24 * time.Hour   // while no server can begin
	hubWithin   = 45 * time.Minute // a site may try again only 15 minutes after its line is back or the hub is up
)

// Errors that only another ClusterVersion can mend.
var (
	errSpec     = errors.New("the ClusterVersion cannot be carried out")
	errRestored = errors.New("the site was restored from a snapshot that is older than this upgrade")
)

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	wake := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	informer := dynamicinformer.NewFilteredDynamicInformer(c.Versions, versions, "", 0, cache.Indexers{}, nil).Informer()
	_ = informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) { c.Log.Debug("watch the ClusterVersion", "err", err) }) // fails only once it runs
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { wake() },
		DeleteFunc: func(any) { wake() },
		UpdateFunc: func(before, after any) {
			a, _ := before.(*unstructured.Unstructured)
			b, _ := after.(*unstructured.Unstructured)
			if a == nil || b == nil || a.GetUID() != b.GetUID() || a.GetGeneration() != b.GetGeneration() { // our own writes change neither
				wake()
			}
		},
	})
	if err != nil {
		return err
	}
	watching := make(chan struct{})
	defer func() { <-watching }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer close(watching)
		informer.Run(ctx.Done())
	}()
	for {
		var again <-chan time.Time
		if o, there, _ := informer.GetStore().GetByKey(VersionName); there {
			if pause := c.look(ctx, o, changed); pause > 0 {
				again = time.After(pause)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return nil
		}
	}
}

// look carries out a ClusterVersion until that is done or another one comes. It returns when to look again; 0: not before there is another one.
func (c *Controller) look(ctx context.Context, o any, changed chan struct{}) (again time.Duration) {
	raw, ok := o.(*unstructured.Unstructured)
	if !ok {
		return 0
	}
	v, err := versionFrom(raw)
	if err != nil {
		c.Log.Error("the ClusterVersion is of no use", "err", err)
		return 0
	}
	do := c.carryOut
	if v.settled() {
		if !meta.IsStatusConditionTrue(v.Status.Conditions, Ready) {
			return 0
		}
		do = c.welcome
	}
	work, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan time.Duration, 1)
	go func() { done <- do(work, v) }()
	select {
	case again = <-done:
	case <-changed:
		cancel()
		<-done
		again = time.Millisecond
	}
	return again
}

// carryOut returns when to look again; 0 when that is of no use.
func (c *Controller) carryOut(ctx context.Context, v *ClusterVersion) (again time.Duration) {
	say := func(text string) {
		c.Log.Info("upgrade of the site", "version", v.Spec.Version, "step", text)
		_ = c.tell(ctx, v, Reconciling, text) // the next step is told again
	}
	did, err := c.upgrade(ctx, v, say)
	if errors.Is(did.Agents, ErrDoesNotWork) {
		err = errors.Join(err, did.Agents)
	}
	switch {
	case ctx.Err() != nil:
		return tryAgain
	case err == nil:
		again = joinedEvery
		err = c.tell(ctx, v, Ready, did.text(v.Spec.Version))
	case errors.Is(err, ErrDoesNotWork), errors.Is(err, ErrNoProgram), errors.Is(err, upgrade.ErrNotIt), errors.Is(err, errSpec), errors.Is(err, errRestored):
		c.Log.Warn("the site is not upgraded", "version", v.Spec.Version, "err", err)
		err = c.tell(ctx, v, Stalled, err.Error())
	default:
		c.Log.Warn("the upgrade of the site is tried again", "version", v.Spec.Version, "err", err)
		_ = c.tell(ctx, v, Reconciling, err.Error())
		return tryAgain
	}
	if err != nil {
		return writeAgain
	}
	return again
}

// tell writes the status, if it is another one. While this box is upgraded nobody may take it; all steps are told again.
func (c *Controller) tell(ctx context.Context, v *ClusterVersion, is, text string) error {
	if !v.set(is, text) {
		return nil
	}
	return c.write(ctx, v)
}

func (c *Controller) write(ctx context.Context, v *ClusterVersion) error {
	patch, err := v.statusPatch()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	if _, err = c.Versions.Resource(versions).Patch(ctx, VersionName, types.MergePatchType, patch, metav1.PatchOptions{}, "status"); err != nil {
		v.Status.ObservedGeneration = 0 // so that it is written next time
		c.Log.Debug("how the upgrade fares is not written", "err", err)
	}
	return err
}

func (c *Controller) upgrade(ctx context.Context, v *ClusterVersion, say func(string)) (did Result, err error) {
	report, err := c.Report(ctx)
	if err == nil && len(report.Servers) == 0 {
		err = errors.New("the servers of the site are not known now")
	}
	if err != nil {
		if v.Status.ObservedGeneration != v.Generation { // else the boxes of before would seem to have begun this
			v.Status.Servers = nil
		}
		return did, err
	}
	restored := v.restored(boxesOf(report))
	v.Status.Servers = boxesOf(report)
	if restored && report.Version != v.Spec.Version { // people have put back the version that runs
		return did, remedy.Wrap(fmt.Errorf("%w, and stays with %s", errRestored, report.Version), "change the ClusterVersion to upgrade it")
	}
	u, err := c.prepare(ctx, v, report, say)
	if err != nil {
		return did, err
	}
	if err := c.checkVersion(ctx, u, v, report.Version); err != nil {
		return did, err
	}
	u.gate = c.gateFor(ctx, v)
	return u.Run(ctx)
}

// prepare makes what upgrades the site as it is now.
func (c *Controller) prepare(ctx context.Context, v *ClusterVersion, report status.Report, say func(string)) (*Upgrade, error) {
	u := &Upgrade{
		Client: c.Client, API: c.API, Say: say, Wish: wishOf(v), Sums: map[string]string{},
		Open:  func(ctx context.Context, arch string) (io.ReadCloser, error) { return c.open(ctx, v, arch, say) },
		Save:  func(ctx context.Context) error { return c.save(ctx, v) },
		Check: func(ctx context.Context) error { return c.awaitHub(ctx, v, say) },
	}
	if err := c.know(ctx, v, u.Sums); err != nil {
		return nil, err
	}
	u.Find(ctx, report)
	return u, nil
}

func boxesOf(report status.Report) (boxes []string) {
	for _, s := range report.Servers {
		boxes = append(boxes, s.Box)
	}
	return boxes
}

// welcome brings servers that have joined since to the version of the others: whoever replaces a box installs what is at hand. It returns when to look again.
// One on which that version does not work stays as it is, for the site is as well as it was. Nor is one touched once people have put another version in place.
func (c *Controller) welcome(ctx context.Context, v *ClusterVersion) (again time.Duration) {
	report, err := c.Report(ctx)
	boxes := boxesOf(report)
	isNew := func(box string) bool { return !slices.Contains(v.Status.Servers, box) }
	if err != nil || !slices.ContainsFunc(boxes, isNew) {
		return joinedEvery
	}
	if v.Status.Servers != nil { // it was written by a version that knows of this
		u, err := c.prepare(ctx, v, report, func(text string) { c.Log.Info("a server has joined", "version", v.Spec.Version, "step", text) })
		if err == nil {
			err = u.join(ctx, func(s server) bool { return isNew(path.Base(s.path)) })
		}
		if err != nil {
			c.Log.Warn("a server that has joined does not run the version of the site", "version", v.Spec.Version, "err", err)
		}
		if err != nil && !errors.Is(err, ErrDoesNotWork) && !errors.Is(err, ErrNoProgram) {
			return joinedEvery
		}
	}
	v.Status.Servers = boxes
	_ = c.write(ctx, v) // else it is looked at again
	return joinedEvery
}

// save saves the site and writes that down, for whoever goes on. While no server can begin it is tried each minute, and each copy pushes out an older one.
func (c *Controller) save(ctx context.Context, v *ClusterVersion) error {
	if now := v.saved(); now != nil && time.Since(now.Time.Time).Abs() < saveEvery {
		if hub := c.Online(); hub != now.Hub { // what counts is whether it answered when the first server began
			now.Hub = hub
			return c.write(ctx, v)
		}
		return nil
	}
	v.set(Reconciling, "the site is saved before its upgrade")
	if err := c.write(ctx, v); err != nil { // by it, a site that is restored from the copy is known
		return err
	}
	if err := c.Save(ctx); err != nil {
		return err
	}
	before := v.Status.Saved
	v.Status.Saved = &Saved{Generation: v.Generation, Time: metav1.Now(), Hub: c.Online()}
	err := c.write(ctx, v)
	if err != nil {
		v.Status.Saved = before
	}
	return err
}

// awaitHub returns when the hub answers, if it did before the upgrade: a version that keeps a site from its hub could be replaced by nobody but a person in the shop.
// After a while it says that the version has failed, and the fleet's agent, which needs no hub for that, wants the one before again. The line may as well have been
// cut at that time. Then the site has gone back for nothing, and nothing is lost; where there is nothing to go back to, all is well when the hub answers again.
func (c *Controller) awaitHub(ctx context.Context, v *ClusterVersion, say func(string)) error {
	if now := v.saved(); now == nil || !now.Hub || c.Online() {
		return nil
	}
	say("the servers run it; the hub, which was connected before, does not answer yet")
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for began := time.Now(); !c.Online(); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if time.Since(began) > hubWithin {
			_ = c.tell(ctx, v, hubLost, fmt.Sprintf("the hub was connected before the servers ran %s, and has not answered for %s since; if the uplink was down, the version may be good: release it again with a change", v.Spec.Version, hubWithin))
		}
	}
	return nil
}

// know finds out which program is to run on each processor that the site has.
func (c *Controller) know(ctx context.Context, v *ClusterVersion, sums map[string]string) error {
	nodes, err := c.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	kinds := map[string]string{runtime.GOARCH: "this node"}
	for _, n := range nodes.Items {
		if arch := n.Status.NodeInfo.Architecture; arch != "" {
			kinds[arch] = n.Name
		}
	}
	keep := map[string]bool{}
	for arch, name := range kinds {
		p, ok := v.Spec.Programs[arch]
		if !ok {
			return fmt.Errorf("%s: %w", name, noProgram(arch))
		}
		if sums[arch], err = c.unpacksTo(ctx, v, p); err != nil {
			return err
		}
		keep[sums[arch]], keep[p.SHA256+partSuffix] = true, true
	}
	return c.Shelf.keep(keep)
}

func (c *Controller) unpacksTo(ctx context.Context, v *ClusterVersion, p Program) (string, error) {
	for _, known := range v.Status.Programs {
		if known.SHA256 == p.SHA256 {
			v.learn(known) // newer ones that fail are not to push out the one that the site goes back to
			return known.Runs, nil
		}
	}
	from, err := c.source(p)
	if err != nil {
		return "", err
	}
	runs, err := from.unpacksTo(ctx, p.SHA256)
	if err == nil {
		v.learn(Unpacked{p.SHA256, runs})
	}
	return runs, err
}

func (c *Controller) source(p Program) (Source, error) {
	if staged, ok := c.Downloads.source(p.SHA256); ok {
		return staged, nil
	}
	if p.URL != "" {
		return Source{cmp.Or(c.Download, http.DefaultClient), p.URL, p.URL, "put the binary there"}, nil
	}
	if from, ok := c.Hub(p.SHA256); ok {
		return from, nil
	}
	return Source{}, remedy.Wrap(fmt.Errorf("%w: it names no url, and this site has no hub", errSpec), "give each binary a url")
}

// open opens the wanted program for boxes of a processor. It is fetched once.
func (c *Controller) open(ctx context.Context, v *ClusterVersion, arch string, say func(string)) (io.ReadCloser, error) {
	p := v.Spec.Programs[arch]
	runs, err := c.unpacksTo(ctx, v, p)
	if err != nil {
		return nil, err
	}
	if file, err := c.Here(runs); err == nil {
		return file, nil
	}
	from, err := c.source(p)
	if err != nil {
		return nil, err
	}
	say("the new version is fetched")
	if err := c.Shelf.fetch(ctx, from, p.SHA256, runs); err != nil {
		if errors.Is(err, errOther) {
			v.Status.Programs = nil
		}
		return nil, err
	}
	return c.Here(runs)
}

// checkVersion has this box try whether the program is the version that people read in the ClusterVersion, before any box is touched. runs is the one here.
func (c *Controller) checkVersion(ctx context.Context, u *Upgrade, v *ClusterVersion, runs string) error {
	now, err := u.ask(ctx, server{"this node", Path})
	if err != nil {
		return err
	}
	sum := u.want(now)
	switch {
	case now.State == upgrade.Trying, now.Kept == sum:
		return nil
	case now.Running == sum:
		now.StagedVersion = "atoll " + runs
	case now.Staged != sum:
		program, err := u.Open(ctx, runtime.GOARCH) // a slow line takes longer than a box may
		if err != nil {
			return err
		}
		_ = program.Close() // it was only read
		staged, err := u.Stage(ctx, sum)
		if err != nil {
			return err
		}
		now.StagedVersion = staged.Version
	}
	words := strings.Fields(now.StagedVersion) // as in "atoll v0.3.0 (commit ..."
	if says := cmp.Or(strings.Join(words[min(1, len(words)):min(2, len(words))], ""), "nothing"); says != v.Spec.Version {
		return remedy.Wrap(fmt.Errorf("%w: the binary is %s, not %s", errSpec, says, v.Spec.Version), "write the version that the binary says")
	}
	return nil
}
