// Package pins decides which digest each image reference has in a release, and records that beside the release.
//
// A reference is looked up once, by the push that introduces it. Later releases inherit the digest until the reference
// or the app's repin value changes, so a moved tag changes nothing and a registry that is down stops only the commits
// that need something new from it. A reference that sites already run by its tag stays as written, because adding a
// digest would restart the pods.
package pins

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/signature"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// KindImages has one row per release, a record. A release that an older hub made has none, and pins nothing.
	KindImages sites.Kind       = "images"
	format     versioned.Format = 1
)

// Service makes the resolvers of renderings.
type Service struct {
	Store imagestore.Reader
	Sites *sites.Store
	// Bundle reads a stored bundle.
	Bundle func(wire.Digest) ([]byte, error)
	// Policy reads the administrator's signature policy.
	Policy func(context.Context) (*signature.Policy, error)
	// LookupTimeout is how long a push waits for a new reference. The default is 20 seconds.
	LookupTimeout time.Duration

	hostedOnly bool // no upstream is asked
}

// WithoutUpstreams returns a service for untrusted references. It looks up only the images that were pushed to the hub,
// because a request to an upstream carries the hub's credentials and fills its cache.
func (s *Service) WithoutUpstreams() *Service {
	restricted := *s
	restricted.hostedOnly = true
	return &restricted
}

func (s *Service) mayLookUp(reference string) bool { return !s.hostedOnly || s.Store.Hosts(reference) }

type record struct {
	Apps map[string]*appRecord `json:"apps"`
}

type appRecord struct {
	Team   string           `json:"team,omitempty"`
	Repin  string           `json:"repin,omitempty"`
	Images map[string]entry `json:"images"` // by reference
}

// entry is the decision about a reference. Without a digest and a problem, sites pull the reference as written.
type entry struct {
	Digest   wire.Digest `json:"digest,omitempty"`
	Hosted   bool        `json:"hosted,omitempty"`
	SignedBy string      `json:"signedBy,omitempty"`
	Problem  string      `json:"problem,omitempty"` // Retry looks such a reference up again
	Remedy   string      `json:"remedy,omitempty"`
}

func (e entry) pin() pinning.Pin {
	return pinning.Pin{Digest: e.Digest, Hosted: e.Hosted, Problem: e.Problem, Remedy: e.Remedy}
}

// app returns nil if the name was another owner's, whose credentials may have found the digests.
func (r *record) app(name, team string) *appRecord {
	if r == nil || r.Apps[name] == nil || r.Apps[name].Team != team {
		return nil
	}
	return r.Apps[name]
}

func (r *record) get(q pinning.Request) (e entry, found bool) {
	if app := r.app(q.App, q.Team); app != nil {
		e, found = app.Images[q.Reference]
	}
	return e, found
}

func (r *record) set(q pinning.Request, e entry) {
	if r.Apps == nil {
		r.Apps = map[string]*appRecord{}
	}
	if r.app(q.App, q.Team) == nil {
		r.Apps[q.App] = &appRecord{Team: q.Team, Repin: q.Repin, Images: map[string]entry{}}
	}
	r.Apps[q.App].Images[q.Reference] = e
}

// repins reports whether a request asks for the tag's present digest.
func (r *record) repins(q pinning.Request) bool {
	app := r.app(q.App, q.Team)
	return q.Repin != "" && (app == nil || app.Repin != q.Repin)
}

// read returns nil for a release without a record.
func (s *Service) read(ctx context.Context, release string) (*record, error) {
	body, err := s.Sites.Object(ctx, KindImages, release)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the image digests of %s: %w", release, err)
	}
	return decode(release, body)
}

func decode(release string, body []byte) (*record, error) {
	name := "the record of the image digests of " + release
	if err := format.Check(name, body); err != nil {
		return nil, err
	}
	var r record
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return &r, nil
}

// Draft resolves the images of a commit that is about to be released. It may serve several renderings of that commit:
// the first decision about a reference stands.
type Draft struct {
	*Service
	previous string
	decided  record
	reused   map[string]bool // by app, as of the first rendering that had the app
}

// Draft returns a resolver that inherits from a release, which may be "".
func (s *Service) Draft(previous string) *Draft {
	return &Draft{Service: s, previous: previous, reused: map[string]bool{}}
}

// Cover implements pinning.Recorder. An app that keeps its bundles keeps its record too, without a lookup, so that a
// push neither waits for other owners' registries nor changes their digests.
func (d *Draft) Cover(ctx context.Context, apps []pinning.App) error {
	readPrevious := sync.OnceValues(func() (*record, error) { return d.read(ctx, d.previous) })
	for _, app := range apps {
		if _, seen := d.reused[app.Name]; seen {
			continue
		}
		if d.reused[app.Name] = app.Reused; !app.Reused {
			continue
		}
		previous, err := readPrevious()
		if err != nil {
			return err
		}
		if old := previous.app(app.Name, app.Team); old != nil {
			for reference, e := range old.Images {
				d.decided.set(pinning.Request{App: app.Name, Team: app.Team, Reference: reference, Repin: old.Repin}, e)
			}
		}
	}
	return nil
}

// Pin implements pinning.Resolver.
func (d *Draft) Pin(ctx context.Context, requests []pinning.Request) ([]pinning.Pin, error) {
	previous, err := d.read(ctx, d.previous)
	if err != nil {
		return nil, err
	}
	pins := make([]pinning.Pin, len(requests))
	var open []pinning.Request
	var answers []*pinning.Pin // to the open requests
	for i, q := range requests {
		if e, found := d.decided.get(q); found {
			pins[i] = e.pin()
			pins[i].Inherited = true
		} else {
			open, answers = append(open, q), append(answers, &pins[i])
		}
	}
	decisions, err := d.decide(ctx, previous, open)
	if err != nil {
		return nil, err
	}
	for i, decision := range decisions {
		q, pin := open[i], answers[i]
		if decision.Problem == "" || !q.Unused { // else the commit that gives the variant a site is refused
			d.decided.set(q, decision.entry)
		}
		old, _ := previous.get(q)
		*pin = decision.pin()
		pin.Note, pin.Notable, pin.Inherited = decision.note, decision.notable, old.Problem != "" || d.reused[q.App]
	}
	return pins, nil
}

// Record stores the decisions under a release's name. Call it before the Release object is created.
func (d *Draft) Record(ctx context.Context, release string) error {
	err := d.Sites.ChangeObject(ctx, KindImages, release, func([]byte) ([]byte, error) { return format.Marshal(d.decided) })
	if err != nil {
		return fmt.Errorf("record the image digests of %s: %w", release, err)
	}
	return nil
}

type released struct {
	*Service
	release string
}

// Of returns the resolver for rendering a release again. It answers from the record. Only a reference that the push
// did not see, from the variables of a site that was edited since, is looked up, and then recorded.
func (s *Service) Of(release string) pinning.Resolver { return released{s, release} }

func (r released) Pin(ctx context.Context, requests []pinning.Request) ([]pinning.Pin, error) {
	rec, err := r.read(ctx, r.release)
	if err != nil {
		return nil, err
	}
	unseen := slices.DeleteFunc(slices.Clone(requests), func(q pinning.Request) bool {
		_, found := rec.get(q)
		return found || q.Unused
	})
	if rec != nil && len(unseen) > 0 {
		if rec, err = r.extend(ctx, r.release, rec, unseen); err != nil {
			return nil, err
		}
	}
	pins := make([]pinning.Pin, len(requests))
	for i, q := range requests {
		e, _ := rec.get(q)
		pins[i] = e.pin()
		pins[i].Inherited = true
	}
	return pins, nil
}

// extend decides references of an existing release, and returns the stored record. A decision that was stored in the
// meantime wins, because sites may have it already.
func (s *Service) extend(ctx context.Context, release string, rec *record, requests []pinning.Request) (*record, error) {
	decisions, err := s.decide(ctx, rec, requests)
	if err != nil {
		return nil, err
	}
	err = s.Sites.ChangeObject(ctx, KindImages, release, func(body []byte) ([]byte, error) {
		if rec, err = decode(release, body); err != nil {
			return nil, err
		}
		for i, q := range requests {
			if old, found := rec.get(q); !found || old.Problem != "" {
				rec.set(q, decisions[i].entry)
			}
		}
		return format.Marshal(rec)
	})
	if err != nil {
		return nil, fmt.Errorf("record the image digests of %s: %w", release, err)
	}
	return rec, nil
}

// Retry looks up the references for which a release holds sites back, and reports whether any can be released now.
func (s *Service) Retry(ctx context.Context, release string) (resolved bool, err error) {
	rec, err := s.read(ctx, release)
	if rec == nil {
		return false, err
	}
	var failed []pinning.Request
	for name, app := range rec.Apps {
		for reference, e := range app.Images {
			if e.Problem != "" {
				failed = append(failed, pinning.Request{App: name, Team: app.Team, Reference: reference, Repin: app.Repin})
			}
		}
	}
	if len(failed) == 0 {
		return false, nil
	}
	if rec, err = s.extend(ctx, release, rec, failed); err != nil {
		return false, err
	}
	return slices.ContainsFunc(failed, func(q pinning.Request) bool { e, _ := rec.get(q); return e.Problem == "" }), nil
}

// Digests returns the images that some releases name, and those in the bundles that sites are assigned or run.
func (s *Service) Digests(ctx context.Context, releases []string) (map[wire.Digest]bool, error) {
	digests := map[wire.Digest]bool{}
	for _, release := range releases {
		rec, err := s.read(ctx, release)
		if err != nil {
			return nil, err
		}
		if rec == nil {
			continue
		}
		for _, app := range rec.Apps {
			for _, e := range app.Images {
				digests[e.Digest] = true
			}
		}
	}
	assigned, err := s.Sites.Vectors(ctx)
	if err != nil {
		return nil, err
	}
	bundles, err := s.Sites.FallbackBundles(ctx)
	if err != nil {
		return nil, err
	}
	for bundle, count := range assigned {
		if count > 0 {
			bundles[bundle] = true
		}
	}
	for bundle := range bundles {
		b, err := s.bundle(bundle)
		if err != nil && assigned[bundle] == 0 { // a site may report any digest
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, image := range b.Images {
			digests[image.Digest] = true
		}
	}
	delete(digests, "")
	return digests, nil
}

func (s *Service) bundle(d wire.Digest) (*wire.Bundle, error) {
	data, err := s.Bundle(d)
	if err != nil {
		return nil, fmt.Errorf("read bundle %s: %w", d.Short(), err)
	}
	return wire.DecodeBundle(data)
}
