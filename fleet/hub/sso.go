package hub

import (
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/sso"
)

// SSO configures single sign-on through an OpenID Connect provider.
type SSO = sso.Settings

// newSSO returns nil when single sign-on is off.
func (h *Hub) newSSO(p *parts) *sso.Service {
	if h.cfg.SSO == nil {
		return nil
	}
	return sso.New(sso.Config{
		Settings: *h.cfg.SSO, HubURL: h.URL(), Store: h.sites, Audit: p.audit.Record, Log: h.log.With("component", "sso"),
		HasAccess: func(who sso.Identity) bool {
			info := &user.DefaultInfo{Name: who.User, Groups: slices.Concat(who.Groups, []string{user.AllAuthenticated})}
			scope := p.gate.Scope(info)
			return scope.Anywhere(access.View) || len(scope.Teams()) > 0
		},
	})
}
