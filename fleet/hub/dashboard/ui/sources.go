package ui

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/source/pull"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
)

// Sources calls the API as the user, so the page shows what kubectl would.
func (b *Backend) Sources(ctx context.Context, token string) ([]dashboard.Source, error) {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return nil, err
	}
	client, err := b.cfg.Objects.As(who)
	if err != nil {
		return nil, err
	}
	sources, err := kinds.List[api.Source](ctx, client, metav1.ListOptions{})
	if teams := b.cfg.Gate.Scope(who).Teams(); apierrors.IsForbidden(err) && len(teams) > 0 {
		sources, err = teamSources(ctx, client, teams)
	}
	if apierrors.IsForbidden(err) {
		return nil, remedy.Wrap(fmt.Errorf("%w: %s may not list Sources", dashboard.ErrForbidden, who.GetName()),
			"ask an administrator for the ClusterRole atoll-fleet-viewer; a grant for sites does not include Sources")
	}
	if err != nil {
		return nil, dashboardError(err)
	}
	shown := make([]dashboard.Source, len(sources))
	for i := range sources {
		shown[i] = sourceView(&sources[i])
	}
	return shown, nil
}

// teamSources serves a user who has an ordinary grant besides teams, and may therefore get Sources only by name.
func teamSources(ctx context.Context, client dynamic.Interface, teams []string) (sources []api.Source, err error) {
	for _, team := range teams {
		source, err := kinds.Get[api.Source](ctx, client, team)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		sources = append(sources, *source)
	}
	return sources, nil
}

func sourceView(s *api.Source) dashboard.Source {
	spec, st := &s.Spec, &s.Status
	out := dashboard.Source{
		Name: s.Name, Type: spec.Type, URL: pull.WithoutCredentials(spec.URL), Branch: spec.Branch, Path: spec.Path,
		Webhook: spec.WebhookSecretRef != "", Verified: spec.Verify != nil, Suspended: spec.Suspend,
		State: st.State, Message: st.Message, Commit: st.Commit, Release: st.Release,
		SignedBy: st.SignedBy, FetchedAt: timeView(st.FetchedAt),
	}
	if spec.Interval != nil && spec.Interval.Duration > 0 {
		out.Interval = dashboard.Span(spec.Interval.Duration)
	}
	if st.Refused != nil {
		out.RefusedCommit, out.RefusedReason = st.Refused.Commit, st.Refused.Reason
	}
	return out
}
