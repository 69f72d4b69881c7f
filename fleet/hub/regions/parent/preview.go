package parent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"sync"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/render/workcopy"
)

// planUser asks for plans in the regions' audit logs. The parent has authorized the real user, and logs that name.
const planUser = "system:plan"

// Plans asks all regions at once what a release of files would do, until ctx ends. The requests are relayed like a
// user's, so each region's --parent-role decides whether the parent learns the answer.
func (p *Parent) Plans(ctx context.Context, files fs.FS, trusted bool) []hubapi.RegionPlan {
	regions, _ := p.snapshot()
	request := sync.OnceValues(func() ([]byte, error) {
		packed, err := workcopy.Pack(files)
		if err != nil {
			return nil, err
		}
		return json.Marshal(hubapi.NewPlan{Files: packed, Trusted: trusted})
	})
	plans := make([]hubapi.RegionPlan, len(regions))
	var wg sync.WaitGroup
	for i, r := range regions {
		wg.Go(func() {
			plan, err := p.askPlan(ctx, &r, request)
			plans[i] = hubapi.RegionPlan{Name: r.name, Sites: r.sites, Answer: plan, Err: err}
		})
	}
	wg.Wait()
	return plans
}

func (p *Parent) askPlan(ctx context.Context, r *region, request func() ([]byte, error)) (plan hubapi.Plan, err error) {
	l := p.currentLink()
	if l == nil || r.unknown || !l.channel.Online(r.name) {
		return plan, errors.New(cutOff(r.name))
	}
	if role, _ := access.ParseRole(r.Hub.Role); r.Hub.Role != "" && role < access.Operator {
		return plan, fmt.Errorf("its --parent-role is %s, and a plan needs operator", role)
	}
	body, err := request()
	if err != nil {
		return plan, err
	}
	header := rights{clusterRole: access.Operator}.write(http.Header{}, planUser)
	switch err = callUntilDone(ctx, l.channel, http.MethodPost, r.name, regionapi.PathRelay+"/v1/plan", header, body, &plan); {
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("no answer in time; `atoll fleet plan --hub --region %s` waits longer", r.name)
	case err == nil && plan.Plan == nil && len(plan.Findings) == 0:
		err = errors.New("its answer has neither a plan nor findings")
	}
	return plan, err
}
