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

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/sites"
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

func (g *Gateway) enrolRoutes(mux *http.ServeMux) {
	for _, path := range []string{"/v1/enrol", "/v1/renew", "/v1/trust"} {
		mux.Handle(path, g.enrol)
	}
	g.spareRoutes(mux)
	mux.HandleFunc("POST /v1/enrol-tokens", g.cfg.Gate.Require("create", "enroltokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var request hubapi.NewToken
		if err := httpjson.Read(r, &request); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		t, text, err := g.enrol.CreateToken(r.Context(), enrol.TokenSpec{
			Site: request.Site, Labels: request.Labels, Uses: request.Uses, Expires: request.Expires, By: who.GetName(), Note: request.Note, Text: request.Text,
		})
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		g.cfg.Audit("enrol-token.create", who.GetName(), "token", t.ID, "site", t.Site, "uses", t.MaxUses)
		httpjson.Write(w, http.StatusCreated, hubapi.MadeToken{Token: t, Text: text, URL: g.cfg.HubURL})
	}))
	mux.HandleFunc("GET /v1/enrol-tokens", g.cfg.Gate.Require("list", "enroltokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		tokens, err := enrolStore{g.cfg.Sites}.Tokens(r.Context())
		if scope := g.cfg.Gate.Scope(who); scope.Bounded() && !scope.Everywhere(access.View) {
			visible := g.cfg.Gate.VisibleSites(who)
			tokens = slices.DeleteFunc(tokens, func(t enrol.Token) bool { return !visible(t.Site) })
		}
		httpjson.WriteList(w, tokens, err)
	}))
	mux.HandleFunc("DELETE /v1/enrol-tokens/{id}", g.cfg.Gate.Require("delete", "enroltokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		err := enrolStore{g.cfg.Sites}.DeleteToken(r.Context(), r.PathValue("id"))
		g.finish(w, err, "enrol-token.delete", who, "token", r.PathValue("id"))
	}))
	mux.HandleFunc("GET /v1/waiting", g.cfg.Gate.Require("get", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		waiting, err := g.waitingRoom(r.Context())
		httpjson.WriteList(w, waiting, err)
	}))
	mux.HandleFunc("POST /v1/waiting/{code}/approve", g.cfg.Gate.Require("create", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var a hubapi.Approval
		if err := httpjson.Read(r, &a); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		if g.serveSpareApproval(w, r, who, a) {
			return
		}
		err := g.enrol.Approve(r.Context(), r.PathValue("code"), a.Site, who.GetName(), a.Labels)
		g.finish(w, err, "site.approve", who, "site", a.Site, "code", r.PathValue("code"))
	}))
	mux.HandleFunc("POST /v1/sites/{site}/revoke", g.cfg.Gate.Require("delete", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var v hubapi.Revocation
		if err := httpjson.Read(r, &v); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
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
			g.finish(w, err, "site.revoke", who)
			return
		}
		g.cfg.Audit("site.revoke", who.GetName(), "site", site, "reason", v.Reason)
		httpjson.Write(w, http.StatusOK, hubapi.Revoked{Ended: ended})
	}))
}

// finish answers a request that changes something, and audits it if it succeeded.
func (g *Gateway) finish(w http.ResponseWriter, err error, event string, who user.Info, facts ...any) {
	switch {
	case errors.Is(err, enrol.ErrNotFound), errors.Is(err, sites.ErrNotFound):
		httpjson.WriteProblem(w, http.StatusNotFound, err)
	case err != nil:
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
	default:
		g.cfg.Audit(event, who.GetName(), facts...)
		w.WriteHeader(http.StatusNoContent)
	}
}
