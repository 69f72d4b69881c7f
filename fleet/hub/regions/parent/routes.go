package parent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/regions/regionlink"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	maxRegions = 500
	maxOrder   = 1000
)

// Routes returns the regions' channel, the routes of `atoll fleet hub`, and the relay.
func (p *Parent) Routes() []route.Route {
	viewsAll := p.everywhere(access.View, "the list of regions needs a role at all sites")
	// A region reads the whole repository and adds sites, so changes take an administrator of the whole fleet.
	admin := func(verb string) route.Caller {
		return route.RBAC(verb, "regions").And("the role admin at all sites",
			p.everywhere(access.Administer, "only an administrator of all sites manages regions"))
	}
	return []route.Route{{
		Pattern: "GET " + regionapi.Path, Name: "listRegions", Summary: "List the regional hubs",
		Caller: route.RBAC("list", "sites").And("a role at all sites", viewsAll), Scope: route.Refused,
		Leader: true, Session: true,
		Handler: route.List(func(*http.Request, user.Info) ([]regionapi.Region, error) { return p.List(), nil }),
	}, {
		Pattern: "POST " + regionapi.Path, Name: "addRegion", Summary: "Add a region, and create its token",
		Caller: admin("create"), Scope: route.Refused, Leader: true, Session: true,
		Request: regionapi.NewRegion{}, Handler: changeHandler(p.add),
	}, {
		Pattern: "PATCH " + regionapi.Path + "/{region}", Name: "changeRegion",
		Summary: "Change a region's order or token",
		Caller:  admin("update"), Scope: route.Refused, Leader: true,
		Request: regionapi.Change{}, Handler: changeHandler(p.change),
	}, {
		Pattern: "DELETE " + regionapi.Path + "/{region}", Name: "removeRegion", Summary: "Remove a region",
		Caller: admin("delete"), Scope: route.Refused, Leader: true, Handler: changeHandler(p.remove),
	}, {
		Pattern: regionapi.Path + "/{region}/{path...}", Summary: "Send a request to a region's hub",
		Caller: route.Delegated("a role at all sites, or at the site of a relayed route"), Scope: route.Refused,
		Leader:  true,
		Handler: route.Raw(p.serveRelay),
	}, {
		Pattern: regionapi.PathChannel, Summary: "Open a region's channel",
		Caller: route.Peer("a region, by its token"), Leader: true, Handler: route.Raw(p.serveChannel),
	}}
}

func (p *Parent) everywhere(verb, refusal string) route.Check {
	return func(_ *http.Request, who user.Info) error {
		if !p.cfg.Gate.Scope(who).Everywhere(verb) {
			return route.Fail(http.StatusForbidden, fmt.Errorf("%w: %s", auth.ErrForbidden, refusal))
		}
		return nil
	}
}

func changeHandler(serve route.Func[*regionapi.Changed]) route.Handler {
	return route.JSON(func(r *http.Request, who user.Info) (*regionapi.Changed, error) {
		changed, err := serve(r, who)
		if err != nil {
			return nil, route.Fail(http.StatusBadRequest, err)
		}
		return changed, nil
	})
}

func errNoRegion(name string) error {
	return remedy.Wrap(fmt.Errorf("there is no region %.80q", name), "see `atoll fleet hub list`")
}

func checkOrder(order int) error {
	if order < 0 || order > maxOrder {
		return fmt.Errorf("the order of a region is a number from 1 to %d", maxOrder)
	}
	return nil
}

func (p *Parent) add(r *http.Request, who user.Info) (*regionapi.Changed, error) {
	var q regionapi.NewRegion
	if err := httpjson.Read(r, &q); err != nil {
		return nil, err
	}
	if p.cfg.OwnParent != "" {
		return nil, remedy.Wrap(errors.New("this hub is a region, and a region has no regions"), "add the region at %s", p.cfg.OwnParent)
	}
	if err := cmp.Or(regionlink.CheckName(q.Name), checkOrder(q.Order)); err != nil {
		return nil, err
	}
	p.writing.Lock()
	defer p.writing.Unlock()
	all, err := p.allRecords(r.Context())
	_, loaded := p.snapshot()
	switch {
	case err != nil:
		return nil, err
	case !loaded:
		return nil, errStarting
	case slices.ContainsFunc(all, func(rec record) bool { return rec.Name == q.Name }):
		return nil, remedy.Wrap(fmt.Errorf("region %s exists already", q.Name), "for another token, run `atoll fleet hub set %s --new-token`", q.Name)
	case len(all) >= maxRegions:
		return nil, fmt.Errorf("a hub has at most %d regions", maxRegions)
	case q.Order == 0 && len(all) > 0:
		q.Order = min(all[len(all)-1].Order+1, maxOrder)
	}
	rec := record{Name: q.Name, Order: max(q.Order, 1)}
	token, key, err := regionlink.NewToken(q.Name, p.cfg.Roots)
	if err != nil {
		return nil, err
	}
	rec.Key, rec.HubKeys = key, p.cfg.HubKeys
	// Not cancelled with the request: a record that is stored must also be followed.
	if err := p.put(context.WithoutCancel(r.Context()), kindRegion, rec.Name, rec); err != nil {
		return nil, err
	}
	p.update(func() {
		if p.regions != nil {
			p.regions[rec.Name] = newRegion(rec)
		}
	})
	loop.Wake(p.wakes)
	p.cfg.Audit("region.add", who.GetName(), "region", rec.Name, "order", rec.Order)
	return &regionapi.Changed{Name: rec.Name, Order: rec.Order, ParentURL: p.cfg.URL, Token: token}, nil
}

func (p *Parent) change(request *http.Request, who user.Info) (*regionapi.Changed, error) {
	var q regionapi.Change
	if err := cmp.Or(httpjson.Read(request, &q), checkOrder(q.Order)); err != nil {
		return nil, err
	}
	r := p.find(request.PathValue("region"))
	if r == nil {
		return nil, errNoRegion(request.PathValue("region"))
	}
	out := &regionapi.Changed{Name: r.name, ParentURL: p.cfg.URL}
	err := p.edit(context.WithoutCancel(request.Context()), r, func(rec *record) (err error) {
		rec.Order = cmp.Or(q.Order, rec.Order)
		if out.Order = rec.Order; q.NewToken {
			rec.HubID, rec.HubKeys = "", p.cfg.HubKeys
			out.Token, rec.Key, err = regionlink.NewToken(r.name, p.cfg.Roots)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if l := p.currentLink(); l != nil && q.NewToken {
		l.channel.Close(r.name, "the region's token was replaced")
	}
	p.cfg.Audit("region.change", who.GetName(), "region", r.name, "order", out.Order, "newToken", q.NewToken)
	return out, nil
}

func (p *Parent) remove(request *http.Request, who user.Info) (*regionapi.Changed, error) {
	r := p.find(request.PathValue("region"))
	if r == nil {
		return nil, errNoRegion(request.PathValue("region"))
	}
	if err := p.edit(context.WithoutCancel(request.Context()), r, func(rec *record) error { rec.Removed = true; return nil }); err != nil {
		return nil, err
	}
	p.cfg.Audit("region.remove", who.GetName(), "region", r.name)
	loop.Wake(r.wakes)
	loop.Wait(request.Context(), r.gone) // the follower goes on if the caller leaves
	return &regionapi.Changed{Name: r.name, ParentURL: p.cfg.URL}, nil
}
