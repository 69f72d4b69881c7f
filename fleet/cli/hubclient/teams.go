package hubclient

import (
	"context"
	"encoding/json"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
)

// Teams lists the teams that fleet.yaml declares, as far as the user may see them.
func (c *Client) Teams(ctx context.Context) ([]api.Team, error) {
	teams, err := kinds.List[api.Team](ctx, c.objects, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil, remedy.Wrap(errors.New("this hub has no teams"), "upgrade the hub to 0.4")
	}
	return teams, err
}

// TeamRepository returns the URL to which a team pushes: that of its Source, or else the hub's own.
func (c *Client) TeamRepository(ctx context.Context, team string) (url string, hosted bool) {
	if source, err := kinds.Get[api.Source](ctx, c.objects, team); err == nil && source.Spec.URL != "" {
		return source.Spec.URL, false
	}
	return c.host + "/git/" + team, true
}

// Grants lists the grants of both kinds.
func (c *Client) Grants(ctx context.Context) ([]api.Grant, []api.TeamGrant, error) {
	grants, err := kinds.List[api.Grant](ctx, c.objects, metav1.ListOptions{})
	if err != nil {
		return nil, nil, err
	}
	teamGrants, err := kinds.List[api.TeamGrant](ctx, c.objects, metav1.ListOptions{})
	return grants, teamGrants, err
}

// SetSubjects replaces the subjects of a grant as it was read, and deletes a grant that is left without any.
func (c *Client) SetSubjects(ctx context.Context, ofTeam bool, name, version string, subjects []api.Subject) error {
	client := kinds.Client[api.Grant](c.objects)
	if ofTeam {
		client = kinds.Client[api.TeamGrant](c.objects)
	}
	if len(subjects) == 0 {
		return client.Delete(ctx, name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &version}})
	}
	var patch struct {
		Metadata metav1.ObjectMeta `json:"metadata"`
		Spec     struct {
			Subjects []api.Subject `json:"subjects"`
		} `json:"spec"`
	}
	patch.Metadata.ResourceVersion, patch.Spec.Subjects = version, subjects
	body, err := json.Marshal(patch)
	if err == nil {
		_, err = client.Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{})
	}
	return err
}
