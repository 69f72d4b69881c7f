package status

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// addCommits says what keeps the latest commits from rolling out. A refusal quotes the repository, so users who are
// limited to some sites or teams see only their teams'.
func (s *Server) addCommits(ctx context.Context, st *hubapi.Status, scope access.Scope) error {
	sources, err := kinds.List[api.Source](ctx, s.Objects, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the sources: %w", err)
	}
	full := s.Room()
	for i := range sources {
		source := &sources[i]
		problem := hubapi.SourceProblem{Source: source.Name, Refused: source.Status.Refused}
		if source.Status.State == "Failed" {
			problem.Message = source.Status.Message
		}
		if waiting := s.Unreleased(source.Name); full != nil && waiting != "" {
			problem.Message = waiting
		} else if full != nil && source.Name == objects.DefaultSource {
			problem.Message = "no commit can be released: " + full.Error()
		}
		visible := !scope.Bounded() || scope.InTeam(source.Name) || scope.Everywhere(access.View)
		if visible && (problem.Refused != nil || problem.Message != "") {
			st.Sources = append(st.Sources, problem)
		}
	}
	if st.Newest == "" {
		return nil
	}
	_, err = kinds.Get[api.Rollout](ctx, s.Objects, st.Newest)
	st.Drafting = apierrors.IsNotFound(err)
	if err != nil && !st.Drafting {
		return fmt.Errorf("read rollout %s: %w", st.Newest, err)
	}
	return nil
}
