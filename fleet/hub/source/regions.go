package source

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// Context keys, because the Git server passes nothing else to its callbacks.
type (
	regionKey     struct{} // the name of the region that makes a request
	fromParentKey struct{}
)

// ServeRegion serves the commits of releases to a region that the caller has authenticated.
func (s *Sources) ServeRegion(region string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.server.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), regionKey{}, region)))
	})
}

func authorizeRegion(region, repository string, write bool) (string, error) {
	if write || (repository != objects.DefaultSource && repository != composedRepository) {
		return "", git.ErrForbidden
	}
	return "system:region:" + region, nil
}

// PullParent fetches a commit from the hub's parent. The commit is checked and released like a pushed one.
func (s *Sources) PullParent(ctx context.Context, parent http.RoundTripper, commit string) error {
	source, err := s.cfg.Objects.Source(ctx, objects.DefaultSource)
	switch {
	case err != nil:
		return err
	case IsArchive(commit):
		return remedy.Wrap(errors.New("the parent's source is an archive, which regions cannot follow"), "give the parent a Git source")
	case source.Spec.Type != typeHosted || source.Spec.Branch != "main":
		return remedy.Wrap(errors.New("the region's source follows something other than its parent"),
			"at the region, give source %s the type Hosted and the branch main", source.Name)
	}
	var output strings.Builder
	for _, name := range []string{composedRepository, source.Name} { // the parent's order does not say which has the commit
		remote := git.Remote{URL: "https://parent/git/" + name, Commit: commit, Client: &http.Client{Transport: parent}, MaxBytes: source.Spec.MaxBytes}
		if _, _, err = s.server.Pull(context.WithValue(ctx, fromParentKey{}, true), source.Name, remote, &output); !errors.Is(err, git.ErrUnreachable) {
			break
		}
	}
	if err != nil && output.Len() > 0 {
		return fmt.Errorf("%w: %s", err, output.String())
	}
	return err
}

// refuseInRegion keeps a region from releasing a commit that its parent has not ordered. A plan changes nothing.
func (s *Sources) refuseInRegion(ctx context.Context, source *api.Source, push git.Push) error {
	released := slices.ContainsFunc(push.Updates, func(u git.Update) bool { return isReleased(source, u.Ref) })
	if s.cfg.Parent == "" || !released || push.Has("plan") || ctx.Value(fromParentKey{}) != nil {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("this hub is a region, and takes its releases from %s", s.cfg.Parent),
		"push there; if that hub is lost, start this one without --parent")
}
