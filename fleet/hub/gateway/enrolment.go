package gateway

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// enrolled creates or updates a newly enrolled site with its token's labels. A declared site that has not enrolled yet
// needs a token of its own: every node of a group holds the group's token and could otherwise claim that name.
func (g *Gateway) enrolled(ctx context.Context, name string, named bool, labels map[string]string) error {
	markEnrolled := func(s *api.Site) (bool, error) {
		now := metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}
		if s.Labels == nil && len(labels) > 0 {
			s.Labels = map[string]string{}
		}
		maps.Copy(s.Labels, labels)
		s.Status.EnrolledAt, s.Status.Phase, s.Status.Since = &now, api.PhaseAway, &now
		s.Status.Refusal = nil
		return true, nil
	}
	declared := func(s *api.Site) (bool, error) {
		if !named && s.Status.EnrolledAt == nil {
			return false, enrol.OwnToken(name, "is declared, has not enrolled yet, and needs one of its own")
		}
		return markEnrolled(s)
	}
	if err := g.checkTokenLabels(ctx, name, labels); err != nil {
		return err
	}
	err := g.cfg.Sites.Modify(ctx, name, declared)
	if errors.Is(err, sites.ErrNotFound) {
		fresh := objects.NewSite(name)
		_, _ = markEnrolled(fresh) // cannot fail
		if _, err = g.cfg.Sites.Create(ctx, fresh); errors.Is(err, sites.ErrExists) {
			err = g.cfg.Sites.Modify(ctx, name, declared)
		}
	}
	if err == nil {
		g.cfg.Audit("site.enrol", "system:site:"+name, "site", name)
	}
	return err
}

func (g *Gateway) createToken(r *http.Request, who user.Info) (*hubapi.MadeToken, error) {
	var request hubapi.NewToken
	if err := httpjson.Read(r, &request); err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	t, text, err := g.enrol.CreateToken(r.Context(), enrol.TokenSpec{
		Site: request.Site, Labels: request.Labels, Uses: request.Uses, Expires: request.Expires, By: who.GetName(), Note: request.Note, Text: request.Text,
	})
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	g.cfg.Audit("enrol-token.create", who.GetName(), "token", t.ID, "site", t.Site, "uses", t.MaxUses)
	return &hubapi.MadeToken{Token: t, Text: text, URL: g.cfg.HubURL}, nil
}

// TokenPin returns the pin of the hub's CAs that a new token carries.
func (g *Gateway) TokenPin() string { return g.enrol.TokenPin() }

func (g *Gateway) listTokens(r *http.Request, who user.Info) ([]enrol.Token, error) {
	tokens, err := enrolStore{g.cfg.Sites}.Tokens(r.Context())
	if scope := g.cfg.Gate.Scope(who); scope.Bounded() && !scope.Everywhere(access.View) {
		visible := g.cfg.Gate.VisibleSites(who)
		tokens = slices.DeleteFunc(tokens, func(t enrol.Token) bool { return !visible(t.Site) })
	}
	return tokens, err
}

func (g *Gateway) deleteToken(r *http.Request, who user.Info) error {
	err := enrolStore{g.cfg.Sites}.DeleteToken(r.Context(), r.PathValue("id"))
	return g.finish(err, "enrol-token.delete", who, "token", r.PathValue("id"))
}

func (g *Gateway) listWaiting(r *http.Request, _ user.Info) ([]enrol.Waiting, error) {
	return g.waitingRoom(r.Context())
}

func (g *Gateway) revokeSite(r *http.Request, who user.Info) (*hubapi.Revoked, error) {
	var v hubapi.Revocation
	if err := httpjson.Read(r, &v); err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	site := r.PathValue("site")
	ended, err := g.enrol.Revoke(r.Context(), site, v.Reason, v.KeepToken)
	if err == nil {
		err = g.cfg.Sites.Modify(r.Context(), site, func(s *api.Site) (bool, error) {
			now := metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}
			s.Status.Phase, s.Status.Since, s.Status.Hub, s.Status.Refusal = api.PhaseRevoked, &now, "", nil
			return true, nil
		})
	}
	if err != nil {
		return nil, enrolmentError(err)
	}
	g.cfg.Audit("site.revoke", who.GetName(), "site", site, "reason", v.Reason)
	return &hubapi.Revoked{Ended: ended}, nil
}

func (g *Gateway) approveWaiting(w http.ResponseWriter, r *http.Request, who user.Info) {
	var a hubapi.Approval
	if err := httpjson.Read(r, &a); err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	if g.serveSpareApproval(w, r, who, a) {
		return
	}
	err := g.enrol.Approve(r.Context(), r.PathValue("code"), a.Site, who.GetName(), a.Labels)
	err = g.finish(err, "site.approve", who, "site", a.Site, "code", r.PathValue("code"))
	if err != nil {
		route.WriteError(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// finish audits a change if it succeeded, and otherwise gives its error a status.
func (g *Gateway) finish(err error, event string, who user.Info, facts ...any) error {
	if err != nil {
		return enrolmentError(err)
	}
	g.cfg.Audit(event, who.GetName(), facts...)
	return nil
}

func enrolmentError(err error) error {
	if errors.Is(err, enrol.ErrNotFound) || errors.Is(err, sites.ErrNotFound) {
		return route.Fail(http.StatusNotFound, err)
	}
	return route.Fail(http.StatusBadRequest, err)
}
