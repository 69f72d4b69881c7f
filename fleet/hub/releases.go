package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/hub/internal/source"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
)

// releases makes releases of commits and tells sites what to run.
//
// The branch of a source is the truth: a commit that is on it and has no release yet gets one, at a push at once, after a crash at the next
// start. A commit is rendered for the sites as they are; when sites come, go or change their labels or variables, the newest release is
// rendered for them again, which costs little, because variants that are there already are not written anew.
type releases struct {
	p *parts

	trees     repositories
	render    render.Renderer // of what is pushed
	accepting render.Renderer // of what was accepted

	wakes    chan struct{}
	recounts chan struct{} // of cohorts

	changedMu sync.Mutex
	changed   map[string]bool // sites to look at again
	all       bool            // all of them

	mu    sync.Mutex // one release is made at a time
	known map[string]api.Release
	last  string
	shown string // the release that the objects of apps tell of
	ready string // the release of which it is known that it has its rollouts
	// rendered is what sites get of releases, by release and site, as far as it was asked for since the site changed.
	rendered map[string]map[string][]render.AppAt

	numbersMu sync.Mutex
	numbers   map[string]int64 // of all releases, for those who cannot wait until one is made

	acceptedMu sync.Mutex
	accepted   accepted
}

// repositories are what sources hold.
type repositories interface {
	// Head returns the commit that is to be released; empty when there is none.
	Head(source *api.Source) (string, error)
	Tree(ctx context.Context, source *api.Source, commit string) (fs.FS, error)
	Describe(source *api.Source, commit string) (source.Commit, error)
}

func (r *releases) init(p *parts) {
	r.p, r.wakes, r.known, r.changed = p, make(chan struct{}, 1), map[string]api.Release{}, map[string]bool{}
	r.rendered, r.numbers = map[string]map[string][]render.AppAt{}, map[string]int64{}
	r.recounts = make(chan struct{}, 1)
}

// sitesChanged asks for sites to be looked at again; none named means all.
func (r *releases) sitesChanged(names ...string) {
	r.changedMu.Lock()
	for _, name := range names {
		r.changed[name] = true
	}
	r.all = r.all || len(names) == 0
	r.changedMu.Unlock()
	r.Wake()
	r.recountCohorts()
}

// wake asks for a look at the source, and at the sites that have changed.
func (r *releases) Wake() {
	select {
	case r.wakes <- struct{}{}:
	default:
	}
}

// takeChanged returns which sites to look at again; nil is all.
func (r *releases) takeChanged() map[string]bool {
	r.changedMu.Lock()
	defer r.changedMu.Unlock()
	changed, all := r.changed, r.all
	r.changed, r.all = map[string]bool{}, false
	if all {
		return nil
	}
	return changed
}

// newestNames returns the names of the newest releases, at most so many.
func (r *releases) newestNames(most int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.SortedFunc(maps.Values(r.known), func(a, b api.Release) int { return cmp.Compare(b.Spec.Number, a.Spec.Number) })
	var names []string
	for _, rel := range all[:min(most, len(all))] {
		names = append(names, rel.Name)
	}
	return names
}

func (r *releases) newest() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// settleFor is how long changes of sites are gathered before they are acted on.
const settleFor = 300 * time.Millisecond

// run brings releases and sites up to date at the start, and after every change of sites.
func (r *releases) run(ctx context.Context, ready func()) error {
	client := r.p.objects
	if r.p.shared != nil {
		r.p.shared.ClearCache()
	}
	if err := r.load(ctx, client); err != nil {
		return err
	}
	ready()
	r.sitesChanged() // whatever happened while nobody looked
	retry := time.Second
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wakes:
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(settleFor):
		}
		err := r.catchUp(ctx, client)
		if err == nil || ctx.Err() != nil {
			retry = time.Second
			continue
		}
		r.p.log.Warn("sites are not told the newest release yet", "err", err)
		time.AfterFunc(retry, func() { r.sitesChanged() })
		retry = min(2*retry, time.Minute)
	}
}

// load reads which releases there are.
func (r *releases) load(ctx context.Context, client *objects.Client) error {
	list, err := client.Resource(objects.Releases).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("read the releases: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Another hub may have led since: what was true then may not be now.
	clear(r.known)
	clear(r.rendered)
	r.last, r.shown, r.ready = "", "", ""
	newest := int64(0)
	for i := range list.Items {
		var rel api.Release
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(list.Items[i].Object, &rel); err != nil {
			return fmt.Errorf("read release %s: %w", list.Items[i].GetName(), err)
		}
		r.remember(rel)
		if rel.Spec.Number > newest {
			newest, r.last = rel.Spec.Number, rel.Name
		}
	}
	return nil
}

// remember keeps what later decisions need of a release.
func (r *releases) remember(rel api.Release) {
	r.known[rel.Name] = api.Release{
		ObjectMeta: metav1.ObjectMeta{Name: rel.Name},
		Spec:       api.ReleaseSpec{Number: rel.Spec.Number, Source: rel.Spec.Source, Commit: rel.Spec.Commit},
	}
	r.numbersMu.Lock()
	defer r.numbersMu.Unlock()
	r.numbers[rel.Name] = rel.Spec.Number
	r.recountCohorts()
}

// isKnown tells whether there is such a release.
func (r *releases) isKnown(name string) bool {
	r.numbersMu.Lock()
	defer r.numbersMu.Unlock()
	return r.numbers[name] > 0
}

// newestBefore is the newest release with a lower number; empty when there is none.
func (r *releases) newestBefore(number int64) (name string) {
	r.numbersMu.Lock()
	defer r.numbersMu.Unlock()
	newest := int64(0)
	for n, i := range r.numbers {
		if i < number && i > newest {
			name, newest = n, i
		}
	}
	return name
}

// catchUp makes releases of commits that have none, and brings sites that have changed to where they should be.
func (r *releases) catchUp(ctx context.Context, client *objects.Client) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Now, not before waiting: a release that was made meanwhile concerns all sites.
	only := r.takeChanged()
	source, err := r.p.objects.Source(ctx, DefaultSource)
	if err != nil {
		return err
	}
	head, err := r.trees.Head(source)
	if err != nil || head == "" {
		return err
	}
	var unreleased error
	if r.commitOf(r.last) != head {
		if _, unreleased = r.publish(ctx, client, source, head, ""); unreleased == nil {
			return nil
		}
		r.showTrouble(ctx, client, source, unreleased)
		if r.last == "" {
			return unreleased
		}
		// Sites that came or changed do not wait for it: they get what there is.
	}
	err = errors.Join(r.rollOut(ctx, client, source), r.tellSites(ctx, only))
	if err == nil && unreleased == nil {
		err = r.show(ctx, client, source)
	}
	return errors.Join(unreleased, err)
}

func (r *releases) commitOf(release string) string { return r.known[release].Spec.Commit }

// pushed makes the release of a commit that was just accepted. What it cannot do now, it does by itself later.
func (r *releases) Publish(ctx context.Context, source, commit, user string, out io.Writer) error {
	client := r.p.objects
	r.mu.Lock()
	defer r.mu.Unlock()
	s, err := r.p.objects.Source(ctx, source)
	if err != nil {
		return err
	}
	if r.commitOf(r.last) == commit { // whoever looked at the branch first has released it
		fmt.Fprintf(out, "Release %s\n", r.last)
		return nil
	}
	if !r.p.together.Leads() {
		fmt.Fprintf(out, "Not released here: another hub leads now, and releases it\n")
		return nil
	}
	// Another push may have come in between: what it brought is newer, and is released by its own turn.
	if head, err := r.trees.Head(s); err == nil && head != commit {
		fmt.Fprintf(out, "Not released: the branch has moved on to %s\n", prose.ShortCommit(head))
		return nil
	}
	rel, err := r.publish(ctx, client, s, commit, user)
	if err != nil {
		r.sitesChanged()
		fmt.Fprintf(out, "The commit is accepted, but not released yet: %v\nThe hub goes on trying.\n", err)
		return err
	}
	fmt.Fprintf(out, "Release %s\n", rel)
	return nil
}

// publish renders a commit and makes a release of it. It is called with mu held.
func (r *releases) publish(ctx context.Context, client *objects.Client, source *api.Source, commit, user string) (string, error) {
	tree, err := r.trees.Tree(ctx, source, commit)
	if err != nil {
		return "", fmt.Errorf("open commit %s: %w", prose.ShortCommit(commit), err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return "", fmt.Errorf("read commit %s: %w", prose.ShortCommit(commit), err)
	}
	if err := r.declareSites(ctx, fleet); err != nil {
		return "", err
	}
	made, cohorts := r.takeAccepted(commit)
	if made == nil {
		if cohorts, err = ReadCohorts(ctx, client); err != nil {
			return "", err
		}
		if made, err = r.renderCommit(ctx, commit, fleet, cohorts); err != nil {
			return "", fmt.Errorf("render commit %s: %w", prose.ShortCommit(commit), err)
		}
	}
	rel, err := r.releaseObject(source, commit, user, fleet, made)
	if err != nil {
		return "", err
	}
	if err := r.create(ctx, client, rel, cohorts); err != nil {
		return "", err
	}
	r.remember(*rel)
	r.last = rel.Name
	if err := r.noteMade(ctx, rel.Name, made); err != nil { // the next start renders it once more
		r.p.log.Warn("what a release consists of is not noted", "release", rel.Name, "err", err)
	}
	r.p.metrics.released.Add(1)
	r.p.audit.Record("release", user, "release", rel.Name, "source", source.Name, "commit", commit, "apps", len(rel.Spec.Apps), "sites", len(made.Sites))
	r.p.log.Info("release made", "release", rel.Name, "commit", prose.ShortCommit(commit), "apps", len(rel.Spec.Apps), "sites", len(made.Sites))
	if err := r.writeApps(ctx, client, source, rel, fleet); err != nil {
		r.p.log.Warn("objects of apps are behind", "release", rel.Name, "err", err)
	} else {
		r.shown = rel.Name
	}
	r.rendered[rel.Name] = made.Sites
	if err := r.makeRollouts(ctx, client, rel, fleet, made); err != nil {
		return "", err // they are made when it is tried again
	}
	return rel.Name, nil
}

// renderCommit renders what a source has for all sites, and keeps what came out, before anybody is told of it.
func (r *releases) renderCommit(ctx context.Context, commit string, fleet *repo.Fleet, cohorts Cohorts) (*render.Result, error) {
	to, err := r.targets(ctx, nil)
	if err != nil {
		return nil, err
	}
	renderer := r.accepting
	renderer.Cohorts = cohorts.Of
	if source.IsArchive(commit) { // which nobody has pushed, and so nobody has checked
		renderer.Accepted, renderer.Secrets = false, r.render.Secrets
	}
	made, err := r.renderWith(ctx, &renderer, fleet, to)
	if err != nil {
		return nil, err
	}
	return made, missingApps(made)
}

func (r *releases) renderWith(ctx context.Context, renderer *render.Renderer, fleet *repo.Fleet, to []render.Site) (*render.Result, error) {
	made, findings := renderer.Render(ctx, fleet, to, render.Index{Bundle: r.p.blobs.Read})
	if err := findings.Err(); err != nil {
		return nil, err
	}
	return made, r.keep(made)
}

func (r *releases) keep(made *render.Result) error {
	for digest, bundle := range made.Bundles {
		got, err := r.p.blobs.Put(bundle)
		if err == nil && got != digest {
			err = fmt.Errorf("bundle %s has the digest %s", digest, got)
		}
		if err != nil {
			return fmt.Errorf("keep the bundles: %w", err)
		}
	}
	return nil
}

// create makes a release object, and gives it its number. A number that another commit has already is passed over: where objects and sites were not
// saved in the same moment, the count of a restored hub may be behind its releases.
func (r *releases) create(ctx context.Context, client *objects.Client, rel *api.Release, cohorts Cohorts) error {
	for {
		number, err := r.p.sites.NextRelease(ctx)
		if err != nil {
			return err
		}
		rel.Name, rel.Spec.Number = fmt.Sprintf("r-%06d", number), number
		if err := r.noteCohorts(ctx, rel.Name, cohorts); err != nil {
			return err
		}
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(rel)
		if err != nil {
			return err
		}
		delete(content, "status")
		_, err = client.Resource(objects.Releases).Create(ctx, &unstructured.Unstructured{Object: content}, metav1.CreateOptions{FieldManager: objects.FieldManager})
		switch {
		case err == nil:
			return nil
		case !apierrors.IsAlreadyExists(err):
			return fmt.Errorf("make release %s: %w", rel.Name, err)
		}
		r.p.log.Warn("the number of a release is taken", "release", rel.Name)
	}
}

func (r *releases) releaseObject(src *api.Source, commit, user string, fleet *repo.Fleet, made *render.Result) (*api.Release, error) {
	info, err := r.trees.Describe(src, commit)
	if err != nil {
		return nil, fmt.Errorf("read commit %s: %w", prose.ShortCommit(commit), err)
	}
	title, _, _ := strings.Cut(strings.TrimSpace(info.Message), "\n")
	rel := &api.Release{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Release"},
		Spec: api.ReleaseSpec{
			Source: src.Name, Commit: commit, ShortCommit: prose.ShortCommit(commit), Ref: source.BranchRef(src),
			Author: prose.Truncate(info.Author, 500), Title: prose.Truncate(title, 500), Message: prose.Truncate(info.Message, 16000), PushedBy: prose.Truncate(user, 500),
			CommittedAt: &metav1.Time{Time: info.When.UTC().Truncate(time.Second)}, Apps: variants(fleet, made),
		},
	}
	return rel, nil
}

// variants lists a release's apps with their renderings, in the order of names.
func variants(fleet *repo.Fleet, made *render.Result) []api.ReleaseApp {
	var out []api.ReleaseApp
	for _, app := range fleet.Apps {
		one := api.ReleaseApp{Name: app.Name}
		for _, v := range made.Variants {
			if v.App == app.Name {
				one.Variants = append(one.Variants, api.Variant{Digest: string(v.Digest), SizeBytes: v.Size, Sites: v.Sites})
			}
		}
		out = append(out, one)
	}
	return out
}

func newReleases(p *parts) *releases {
	r := &releases{trees: p.sources}
	r.init(p)
	r.render, r.accepting = p.hub.renderers(p)
	return r
}
