package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// authorize maps Git reads and writes to the RBAC verbs get and update on sources/git.
func (s *Sources) authorize(r *http.Request, repository string, write bool) (string, error) {
	if region, ok := r.Context().Value(regionKey{}).(string); ok {
		return authorizeRegion(region, repository, write)
	}
	who, err := s.cfg.Gate.User(r)
	if err != nil {
		return "", git.ErrUnauthenticated
	}
	verb := "get"
	if write {
		verb = "update"
	}
	err = s.cfg.Gate.May(r.Context(), who, verb, "sources/git", repository)
	if errors.Is(err, auth.ErrForbidden) {
		s.cfg.Audit("git.refused", who.GetName(), "source", repository, "verb", verb)
		return "", git.ErrForbidden
	}
	return who.GetName(), err
}

// preReceive checks the commits that a push would put on the released branch, or on any branch if it asks for a plan.
func (s *Sources) preReceive(ctx context.Context, push git.Push, tree func(hash string) (fs.FS, error), out io.Writer) (err error) {
	defer func() {
		if err != nil && ctx.Err() != nil { // such as a change of the leader, which the failed call does not name
			err = context.Cause(ctx)
		}
	}()
	source, err := s.cfg.Objects.Source(ctx, push.Repo)
	if err != nil {
		return err
	}
	if source.Spec.Suspend {
		return remedy.Wrap(fmt.Errorf("the source %s is suspended", source.Name), "kubectl patch source %s --type merge -p '{\"spec\":{\"suspend\":false}}'", source.Name)
	}
	if source.Spec.Type != typeHosted && push.User != pullUser(source.Name) {
		return remedy.Wrap(fmt.Errorf("the source %s is not pushed to: it comes from %s", source.Name, source.Spec.URL), "push there")
	}
	feeds, err := s.feedsReleases(ctx, source.Name)
	if err != nil {
		return err
	}
	if err := s.refuseInRegion(ctx, source, push); feeds && err != nil {
		return err
	}
	defer func() { s.reportRefusedPush(ctx, source, push, err) }()
	if err := s.verifyPush(ctx, source, push, out); err != nil {
		return err
	}
	plan := push.Has("plan")
	if plan && (!feeds || !slices.ContainsFunc(push.Updates, canBePlanned)) {
		return remedy.Wrap(errors.New("there is nothing to plan, and nothing was changed"), "push a branch to the source %s", objects.DefaultSource)
	}
	if !feeds {
		return nil
	}
	rendered := func(u git.Update) bool { return isReleased(source, u.Ref) || (plan && canBePlanned(u)) }
	if err := s.refuseSecrets(ctx, source, push, tree, rendered); err != nil {
		return err
	}
	for _, u := range push.Updates {
		if !rendered(u) {
			continue
		}
		if isZero(u.New) {
			return remedy.Wrap(fmt.Errorf("%s is what the fleet runs: it cannot be deleted", u.Ref), "push a commit without the apps that should go")
		}
		files, err := tree(u.New)
		if err == nil {
			files, err = Within(files, PathOf(source))
		}
		if err != nil {
			return err
		}
		if !isReleased(source, u.Ref) {
			fmt.Fprintf(out, "If %s were %s:\n", strings.TrimPrefix(u.Ref, "refs/heads/"), source.Spec.Branch)
		}
		if err := s.releaser.Check(ctx, source.Name, u.New, files, !plan, out); err != nil {
			s.refused.Add(1)
			s.cfg.Audit("push.refused", push.User, "source", push.Repo, "ref", u.Ref, "commit", u.New)
			return err
		}
		if plan {
			continue
		}
		if err := s.releaser.RecordPush(ctx, source.Name, u.Old, u.New, push.User); err != nil {
			return remedy.Wrap(err, "push again")
		}
	}
	if plan {
		return git.Planned
	}
	return nil
}

// postReceive releases a commit that has been accepted.
func (s *Sources) postReceive(ctx context.Context, push git.Push, out io.Writer) error {
	source, err := s.cfg.Objects.Source(ctx, push.Repo)
	feeds := false
	if err == nil {
		feeds, err = s.feedsReleases(ctx, source.Name)
	}
	if err != nil {
		s.releaser.Wake()
		return err
	}
	s.reportSigner(ctx, source)
	for _, u := range push.Updates {
		s.cfg.Audit("push", push.User, "source", push.Repo, "ref", u.Ref, "from", u.Old, "to", u.New)
		if isReleased(source, u.Ref) {
			s.writeRefused(context.WithoutCancel(ctx), source, nil)
		}
		if !feeds || !isReleased(source, u.Ref) {
			continue
		}
		s.accepted.Add(1)
		// The release must be made even if the client hangs up now.
		if err := s.releaser.Publish(context.WithoutCancel(ctx), source.Name, u.New, out); err != nil {
			return err
		}
	}
	if feeds {
		noteUnreleased(source, push.Updates, out)
	}
	return nil
}

// noteUnreleased explains a push that only stores a branch, such as master where the source follows main.
func noteUnreleased(source *api.Source, updates []git.Update, out io.Writer) {
	i := slices.IndexFunc(updates, canBePlanned)
	if i < 0 || slices.ContainsFunc(updates, func(u git.Update) bool { return isReleased(source, u.Ref) }) {
		return
	}
	fmt.Fprintf(out, "Nothing is released: the fleet follows the branch %[1]s. To release %[2]s: git push REMOTE %[2]s:%[1]s\n",
		source.Spec.Branch, strings.TrimPrefix(updates[i].Ref, "refs/heads/"))
}

// releasedRef implements git.Config.Released.
func (s *Sources) releasedRef(ctx context.Context, repository string) (string, error) {
	source, err := s.cfg.Objects.Source(ctx, repository)
	if err != nil {
		return "", err
	}
	if feeds, err := s.feedsReleases(ctx, repository); !feeds {
		return "", err
	}
	return BranchRef(source), nil
}

// isReleased reports whether commits on a ref become releases, given that the source feeds releases.
func isReleased(source *api.Source, ref string) bool { return ref == BranchRef(source) }

// canBePlanned reports whether an update brings a commit that could be released later.
func canBePlanned(u git.Update) bool {
	return strings.HasPrefix(u.Ref, "refs/heads/") && !isZero(u.New)
}

func isZero(hash string) bool { return strings.Trim(hash, "0") == "" }

// pullUser is the user name under which pulled commits are pushed.
func pullUser(source string) string { return "source " + source }
