package pins

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/signature"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	defaultLookupTimeout = 20 * time.Second
	// adviceTimeout is how long a push waits in all for lookups that cannot refuse it.
	adviceTimeout = 3 * time.Second
	parallel      = 8
)

type decision struct {
	entry
	note    string
	notable bool
}

func (d *decision) notice(note string) { d.note, d.notable = note, true }

// decider decides the references of one rendering.
type decider struct {
	*Service
	previous *record
	assigned func() (assignedImages, error) // reads every site, so it is called only when needed
	served   map[string]bool                // by team and registry
	policy   *signature.Policy
	// policyErr refuses new images only: a mistake in the policy must neither stop other changes nor switch it off.
	policyErr error
}

// lookup completes a decision with the registry's help.
type lookup struct {
	run      func(context.Context)
	required bool // its failure refuses the commit
}

func (s *Service) decide(ctx context.Context, previous *record, requests []pinning.Request) ([]decision, error) {
	d := &decider{Service: s, previous: previous, served: map[string]bool{}}
	d.assigned = sync.OnceValues(func() (assignedImages, error) { return s.readAssigned(ctx) })
	if d.policy, d.policyErr = s.Policy(ctx); d.policyErr != nil {
		d.policy = &signature.Policy{}
	}
	decisions := make([]decision, len(requests))
	var required, advisory []func(context.Context)
	for i, q := range requests {
		// The request names the team, not ctx: one rendering may have the apps of several.
		next, err := d.choose(team.With(ctx, q.Team), q, &decisions[i])
		run := func(ctx context.Context) { next.run(team.With(ctx, q.Team)) }
		switch {
		case err != nil:
			return nil, err
		case next.run != nil && !s.mayLookUp(q.Reference):
			if decisions[i].Digest == "" {
				decisions[i].note = "not looked up: this plan asks no registry"
			}
		case next.required:
			required = append(required, run)
		case next.run != nil:
			advisory = append(advisory, run)
		}
	}
	var both sync.WaitGroup
	both.Go(func() { runAll(ctx, adviceTimeout, advisory) })
	// A large first push gets more time, but a registry that hangs is not waited for once per image.
	runAll(ctx, cmp.Or(s.LookupTimeout, defaultLookupTimeout)+time.Duration(len(required)/parallel)*time.Second, required)
	both.Wait()
	return decisions, ctx.Err()
}

func runAll(ctx context.Context, timeout time.Duration, jobs []func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(parallel)
	for _, job := range jobs {
		group.Go(func() error { job(ctx); return nil })
	}
	_ = group.Wait() // the jobs return no errors
}

// choose decides what needs no registry, and returns the lookup for the rest.
func (d *decider) choose(ctx context.Context, q pinning.Request, out *decision) (lookup, error) {
	if d.isForeign(q.Team, q.Reference) {
		out.Problem = "team " + q.Team + " may use the hub's images only below " + q.Team + "/"
		out.Remedy = "push the image to a repository below " + q.Team + "/, and name that one"
		return lookup{}, nil
	}
	old, _ := d.previous.get(q)
	repin := d.previous.repins(q)
	if old.Digest != "" && !repin {
		out.entry = old
		return lookup{run: func(ctx context.Context) { d.review(ctx, q, out) }}, nil
	}
	hosted := d.Store.Hosts(q.Reference)
	unpinned, servesErr := d.whyUnpinned(ctx, q)
	mustSign := d.policy.Requires(q.Reference) || d.policyErr != nil
	if unpinned != "" && !mustSign {
		out.note = unpinned
		return lookup{}, nil
	}
	assigned, err := d.assigned()
	if err != nil {
		return lookup{}, err
	}
	running, isRunning := assigned[ownedApp{q.Team, q.App}][q.Reference]
	inherits := isRunning && !repin
	switch {
	case inherits && running != "":
		out.entry = entry{Digest: running, Hosted: hosted}
		return lookup{run: func(ctx context.Context) { d.review(ctx, q, out) }}, nil
	case unpinned != "" && isRunning:
		out.notice(unpinned + "; signature not checked")
	case inherits && !hosted:
		out.notice("not through the hub, which would restart its pods: set repin in app.yaml")
	case d.policyErr != nil || servesErr != nil:
		out.fail(cmp.Or(d.policyErr, servesErr), hosted)
	case unpinned != "":
		out.Problem = "needs a signature, which the hub cannot check (" + unpinned + ")"
		out.Remedy = "copy the image to the hub and sign it, or ask the hub's administrator to exempt its repository"
	default:
		tolerated := inherits || (q.Idle && !mustSign && old.Digest == "")
		return lookup{required: !tolerated && !q.Unused && old.Problem == "", run: func(ctx context.Context) {
			d.resolve(ctx, q, out)
			if out.Problem != "" && tolerated {
				*out = decision{note: "left as written: " + out.Problem, notable: true}
			} else if before := cmp.Or(old.Digest, running); out.Digest != "" && before != "" && before != out.Digest {
				out.note = "was " + before.Short()
			}
		}}, nil
	}
	return lookup{}, nil
}

// isForeign reports whether a reference names one of the hub's repositories that a team may not use. The store refuses
// those too, but takes a region's parent for an upstream, and is not asked about a reference that stays as written.
func (s *Service) isForeign(team, image string) bool {
	if team == "" || !s.Store.Hosts(image) {
		return false
	}
	named, err := reference.ParseNormalizedNamed(image)
	return err != nil || imagestore.TeamOf(reference.Path(named)) != team
}

// whyUnpinned returns why sites pull a reference as written, or "" if the hub can serve it.
func (d *decider) whyUnpinned(ctx context.Context, q pinning.Request) (string, error) {
	if q.Preloaded {
		return "preloaded: its pull policy is Never", nil
	}
	if repo.CheckImageReference(q.Reference) != nil {
		return "not a valid image reference", nil
	}
	switch served, err := d.serves(ctx, q.Reference); {
	case err != nil:
		return "", err
	case !served && q.Team != "":
		return "not served by the hub to team " + q.Team + ": sites pull it from its registry", nil
	case !served:
		return "not served by the hub: sites pull it from its registry", nil
	}
	return "", nil
}

// serves asks the store once for each registry, because the store reads the list of upstreams at every call.
func (d *decider) serves(ctx context.Context, image string) (bool, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return false, err
	}
	key := team.From(ctx) + " " + reference.Domain(named)
	served, known := d.served[key]
	if !known {
		if served, err = d.Store.Serves(ctx, image); err == nil {
			d.served[key] = served
		}
	}
	return served, err
}

// resolve looks up a reference, and verifies its signature if the policy asks for one.
func (d *decider) resolve(ctx context.Context, q pinning.Request, out *decision) {
	hosted := d.Store.Hosts(q.Reference)
	found, err := d.Store.Resolve(ctx, q.Reference)
	if err == nil && !wire.Digest(found.Digest).Valid() {
		err = remedy.Wrap(fmt.Errorf("digest %s is not SHA-256", found.Digest), "push the image with a SHA-256 digest")
	}
	if err == nil {
		err = d.refuseArtifact(ctx, q.Reference, found.Digest)
	}
	signedBy := ""
	if err == nil && d.policy.Requires(q.Reference) {
		if signedBy, err = d.policy.Verify(ctx, d.Store, q.Reference, found.Digest); errors.Is(err, signature.ErrUnsigned) {
			name, _, _ := strings.Cut(q.Reference, "@")
			err = remedy.Wrap(err, "cosign sign --key KEY --use-signing-config=false --tlog-upload=false %s@%s",
				name, found.Digest)
		}
	}
	if err != nil {
		out.fail(err, hosted)
		return
	}
	out.entry = entry{Digest: wire.Digest(found.Digest), Hosted: hosted, SignedBy: signedBy}
	if signedBy != "" {
		out.note = "signature verified"
	}
}

const pushAgain = "push again when the registry answers; commits that add no image from there are accepted meanwhile"

func (d *decision) fail(err error, hosted bool) {
	d.Problem, d.Remedy = err.Error(), cmp.Or(remedy.Of(err), pushAgain)
	switch {
	case errors.Is(err, imagestore.ErrNotFound) && hosted:
		d.Problem, d.Remedy = "the hub has no such image", "push the image to the hub first, or correct the reference"
	case errors.Is(err, imagestore.ErrNotFound):
		d.Problem = "its registry says that it does not exist"
		d.Remedy = "correct the reference; for an image that is preloaded on the nodes, set imagePullPolicy: Never"
	case errors.Is(err, context.DeadlineExceeded):
		d.Problem, d.Remedy = "its registry did not answer in time", pushAgain
	case errors.As(err, new(x509.UnknownAuthorityError)): // waiting does not help
	case errors.Is(err, imagestore.ErrUnreachable), errors.Is(err, imagestore.ErrRateLimited):
		d.Remedy = pushAgain
	}
}

// review notes what has happened to an image since it was pinned. The pin stays: sites run that image already.
func (d *decider) review(ctx context.Context, q pinning.Request, out *decision) {
	pinned := digest.Digest(out.Digest)
	if out.Hosted {
		if _, err := d.Store.Manifest(ctx, q.Reference, pinned); errors.Is(err, imagestore.ErrNotFound) {
			out.notice("the hub has lost this image: push it again")
			return
		}
	}
	if d.policy.Requires(q.Reference) && !d.policy.Trusts(out.SignedBy) {
		var err error
		if out.SignedBy, err = d.policy.Verify(ctx, d.Store, q.Reference, pinned); err != nil {
			out.notice("released earlier, but " + err.Error())
			return
		}
	}
	if strings.Contains(q.Reference, "@") {
		return
	}
	switch now, err := d.Store.Resolve(ctx, q.Reference); {
	case errors.Is(err, imagestore.ErrNotFound):
		out.notice("the tag no longer exists; the digest stays")
	case err != nil:
		out.note = "the registry did not say whether the tag has moved"
	case now.Digest != pinned:
		out.notice("the tag has moved to " + wire.Digest(now.Digest).Short() + ": change repin in app.yaml to follow")
	}
}
