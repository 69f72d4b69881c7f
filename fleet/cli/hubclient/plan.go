package hubclient

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/remedy"
)

// Plan asks what a push of some files would do. The result has either findings or a plan.
func (c *Client) Plan(ctx context.Context, team string, request hubapi.NewPlan) (hubapi.Plan, error) {
	patient, client := *c, *c.http
	client.Timeout, patient.http = hubapi.PlanTimeout+Timeout, &client
	path := "/v1/plan"
	if team != "" {
		path += "?" + url.Values{hubapi.QueryTeam: {team}}.Encode()
	}
	plan, err := call[hubapi.Plan](ctx, &patient, http.MethodPost, path, request)
	if err == nil && plan.Plan == nil && len(plan.Findings) == 0 {
		err = errors.New("the hub's answer has neither a plan nor findings")
	}
	if err != nil && remedy.Of(err) == "" {
		err = remedy.Wrap(err, "see the hub's log; a hub that is older than this client may only plan with `git push -o plan`")
	}
	return plan, err
}
