package source

import (
	"context"
	"errors"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/source/pull"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// refusedStatus holds the field of api.SourceStatus that this file owns. The hub discards a refused commit, so nothing
// else could tell a pipeline that waits for the commit to give up.
type refusedStatus struct {
	Refused *api.RefusedCommit `json:"refused"`
}

// reportRefusedPush records why preReceive has refused a push or a pull of the released branch.
func (s *Sources) reportRefusedPush(ctx context.Context, source *api.Source, push git.Push, cause error) {
	i := slices.IndexFunc(push.Updates, func(u git.Update) bool { return isReleased(source, u.Ref) && !isZero(u.New) })
	if cause == nil || i < 0 || push.Has("plan") || ctx.Err() != nil || errors.Is(cause, git.ErrHistory) {
		return
	}
	ancestors, err := push.Between(push.Updates[i], maxAncestors)
	if err != nil {
		s.cfg.Log.Warn("the ancestors of a refused commit are not listed", "source", source.Name, "err", err)
	}
	s.writeRefused(ctx, source, &api.RefusedCommit{Commit: push.Updates[i].New, Ancestors: ancestors, Reason: describeFailure(cause)})
}

// reportPulled covers the pulls that run no hook: a commit beyond the limits, and a branch that was reset to the
// accepted commit. commit is empty if the remote did not answer.
func (s *Sources) reportPulled(ctx context.Context, name, commit string, cause error) {
	switch source, err := s.cfg.Objects.Source(ctx, name); {
	case err != nil, commit == "": // the next pull reports again
	case cause == nil:
		s.writeRefused(ctx, source, nil)
	case source.Status.Refused == nil || source.Status.Refused.Commit != commit:
		s.writeRefused(ctx, source, &api.RefusedCommit{Commit: commit, Reason: describeFailure(cause)})
	}
}

func (s *Sources) writeRefused(ctx context.Context, source *api.Source, refused *api.RefusedCommit) {
	if objects.SameJSON(source.Status.Refused, refused) {
		return
	}
	var err error
	if refused == nil {
		// Before the first release this is the only field, and an apply without it would leave an invalid null status.
		err = s.cfg.Objects.PatchStatus(ctx, objects.Sources, source.Name, refusedStatus{})
	} else {
		err = s.cfg.Objects.ApplyStatus(ctx, objects.Sources, source.Name, "refused", refusedStatus{refused})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		s.cfg.Log.Warn("the refused commit of a source is not written", "source", source.Name, "err", err)
	}
}

// describeFailure fits an error and its remedy into a status, which viewers and alerts show.
func describeFailure(err error) string {
	text := prose.Truncate(pull.WithoutCredentials(err.Error()), 2000)
	if try := remedy.Of(err); try != "" {
		text += "; try: " + pull.WithoutCredentials(try)
	}
	return text
}
