package hub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/sites"
)

// enrolStore keeps tokens, keys and the waiting room in the database of sites.
type enrolStore struct{ rows *sites.Store }

var _ enrol.Store = enrolStore{}

func (e enrolStore) PutToken(ctx context.Context, t enrol.Token) error {
	return e.rows.ChangeObject(ctx, sites.KindToken, t.ID, func([]byte) ([]byte, error) { return json.Marshal(t) })
}

func (e enrolStore) ChangeToken(ctx context.Context, id string, change func(*enrol.Token) error) error {
	return e.rows.ChangeObject(ctx, sites.KindToken, id, func(old []byte) ([]byte, error) {
		if old == nil {
			return nil, fmt.Errorf("token %s: %w", id, enrol.ErrNotFound)
		}
		return changed(old, enrol.Token{}, change)
	})
}

func (e enrolStore) DeleteToken(ctx context.Context, id string) error {
	return notFound(e.rows.DeleteObject(ctx, sites.KindToken, id), "token "+id)
}

func (e enrolStore) Tokens(ctx context.Context) ([]enrol.Token, error) {
	return all[enrol.Token](ctx, e.rows, sites.KindToken)
}

func (e enrolStore) Site(ctx context.Context, name string) (s enrol.Site, err error) {
	body, err := e.rows.Object(ctx, sites.KindSite, name)
	if err != nil {
		return s, notFound(err, "site "+name)
	}
	return s, json.Unmarshal(body, &s)
}

func (e enrolStore) ChangeSite(ctx context.Context, name string, change func(*enrol.Site) error) error {
	return e.rows.ChangeObject(ctx, sites.KindSite, name, func(old []byte) ([]byte, error) { return changed(old, enrol.Site{Name: name}, change) })
}

func (e enrolStore) ChangeWaiting(ctx context.Context, id string, change func(*enrol.Waiting) error) error {
	return e.rows.ChangeObject(ctx, sites.KindWaiting, id, func(old []byte) ([]byte, error) { return changed(old, enrol.Waiting{ID: id}, change) })
}

func (e enrolStore) DeleteWaiting(ctx context.Context, id string) error {
	if err := e.rows.DeleteObject(ctx, sites.KindWaiting, id); !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	return nil
}

func (e enrolStore) Waiting(ctx context.Context) ([]enrol.Waiting, error) {
	return all[enrol.Waiting](ctx, e.rows, sites.KindWaiting)
}

func notFound(err error, what string) error {
	if errors.Is(err, sites.ErrNotFound) {
		return fmt.Errorf("%s: %w", what, enrol.ErrNotFound)
	}
	return err
}

// changed reads an object, or begins with fresh, and writes what change makes of it.
func changed[T any](old []byte, fresh T, change func(*T) error) ([]byte, error) {
	if old != nil {
		if err := json.Unmarshal(old, &fresh); err != nil {
			return nil, err
		}
	}
	if err := change(&fresh); err != nil {
		return nil, err
	}
	return json.Marshal(fresh)
}

func all[T any](ctx context.Context, rows *sites.Store, kind sites.Kind) ([]T, error) {
	bodies, err := rows.Objects(ctx, kind)
	if err != nil {
		return nil, err
	}
	out := make([]T, 0, len(bodies))
	for _, body := range bodies {
		var one T
		if err := json.Unmarshal(body, &one); err != nil {
			return nil, fmt.Errorf("a %s is damaged: %w", kind, err)
		}
		out = append(out, one)
	}
	return out, nil
}

// newEnrolment makes the part that lets sites in.
func (p *parts) newEnrolment(h *Hub) (*enrol.Service, error) {
	authority, err := enrol.OpenAuthority(h.paths.siteCA)
	if err != nil {
		return nil, err
	}
	roots, err := h.roots()
	if err != nil {
		return nil, err
	}
	return enrol.NewService(enrol.Config{
		Store: enrolStore{p.sites}, Authority: authority, Keys: p.keys.Public, Roots: roots, Nonces: p.nonces,
		Enrolled: p.enrolled,
		Revoked: func(site, reason string) {
			p.channel.Close(site, reason)
		},
		Log: p.log,
	}), nil
}

// enrolled makes sure that a site that is let in is there, with the labels of its token. One that was declared and has not come yet is
// somebody's: a token of a group, which every box of the group has, does not let in whoever says its name.
func (p *parts) enrolled(ctx context.Context, name string, named bool, labels map[string]string) error {
	note := func(s *api.Site) (bool, error) {
		now := metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}
		if s.Labels == nil && len(labels) > 0 {
			s.Labels = map[string]string{}
		}
		maps.Copy(s.Labels, labels)
		s.Status.EnrolledAt, s.Status.Phase, s.Status.Since = &now, api.PhaseAway, &now
		return true, nil
	}
	declared := func(s *api.Site) (bool, error) {
		if !named && s.Status.EnrolledAt == nil {
			return false, enrol.OwnToken(name, "is declared, has not enrolled yet, and needs one of its own")
		}
		return note(s)
	}
	err := p.sites.Modify(ctx, name, declared)
	if errors.Is(err, sites.ErrNotFound) {
		fresh := newSite(name)
		_, _ = note(fresh) // cannot fail
		if _, err = p.sites.Create(ctx, fresh); errors.Is(err, sites.ErrExists) {
			err = p.sites.Modify(ctx, name, declared)
		}
	}
	if err == nil {
		p.audit.Record("site.enrol", "system:site:"+name, "site", name)
	}
	return err
}

func newSite(name string) *api.Site {
	return &api.Site{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, UID: types.UID(uuid.NewUUID()), Generation: 1, CreationTimestamp: metav1.Time{Time: time.Now().UTC().Truncate(time.Second)},
		},
		Status: api.SiteStatus{Phase: api.PhasePending},
	}
}

func (p *parts) enrolRoutes(mux *http.ServeMux) {
	for _, path := range []string{"/v1/enrol", "/v1/renew", "/v1/trust"} {
		mux.Handle(path, p.enrol)
	}
	mux.HandleFunc("POST /v1/enrol-tokens", p.gate.Require("create", "enroltokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var wish NewToken
		if err := httpjson.Read(r, &wish); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		t, text, err := p.enrol.CreateToken(r.Context(), enrol.TokenSpec{
			Site: wish.Site, Labels: wish.Labels, Uses: wish.Uses, Expires: wish.Expires, By: who.GetName(), Note: wish.Note, Text: wish.Text,
		})
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		p.audit.Record("enrol-token.create", who.GetName(), "token", t.ID, "site", t.Site, "uses", t.MaxUses)
		httpjson.Write(w, http.StatusCreated, MadeToken{Token: t, Text: text, URL: p.hub.URL()})
	}))
	mux.HandleFunc("GET /v1/enrol-tokens", p.gate.Require("list", "enroltokens", func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		tokens, err := enrolStore{p.sites}.Tokens(r.Context())
		httpjson.WriteList(w, tokens, err)
	}))
	mux.HandleFunc("DELETE /v1/enrol-tokens/{id}", p.gate.Require("delete", "enroltokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		err := enrolStore{p.sites}.DeleteToken(r.Context(), r.PathValue("id"))
		p.answerDone(w, err, "enrol-token.delete", who, "token", r.PathValue("id"))
	}))
	mux.HandleFunc("GET /v1/waiting", p.gate.Require("get", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		waiting, err := enrolStore{p.sites}.Waiting(r.Context())
		httpjson.WriteList(w, waiting, err)
	}))
	mux.HandleFunc("POST /v1/waiting/{code}/approve", p.gate.Require("create", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var a Approval
		if err := httpjson.Read(r, &a); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		err := p.enrol.Approve(r.Context(), r.PathValue("code"), a.Site, who.GetName(), a.Labels)
		p.answerDone(w, err, "site.approve", who, "site", a.Site, "code", r.PathValue("code"))
	}))
	mux.HandleFunc("POST /v1/sites/{site}/revoke", p.gate.Require("delete", "sites/enrolment", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var v Revocation
		if err := httpjson.Read(r, &v); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		site := r.PathValue("site")
		ended, err := p.enrol.Revoke(r.Context(), site, v.Reason, v.KeepToken)
		if err == nil {
			err = p.sites.Modify(r.Context(), site, func(s *api.Site) (bool, error) {
				now := metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}
				s.Status.Phase, s.Status.Since, s.Status.Hub = api.PhaseRevoked, &now, ""
				return true, nil
			})
		}
		if err != nil {
			p.answerDone(w, err, "site.revoke", who)
			return
		}
		p.audit.Record("site.revoke", who.GetName(), "site", site, "reason", v.Reason)
		httpjson.Write(w, http.StatusOK, Revoked{Ended: ended})
	}))
}

// answerDone answers a change and writes it down.
func (p *parts) answerDone(w http.ResponseWriter, err error, event string, who user.Info, facts ...any) {
	switch {
	case errors.Is(err, enrol.ErrNotFound), errors.Is(err, sites.ErrNotFound):
		httpjson.WriteProblem(w, http.StatusNotFound, err)
	case err != nil:
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
	default:
		p.audit.Record(event, who.GetName(), facts...)
		w.WriteHeader(http.StatusNoContent)
	}
}
