// Package routetest serves a feature's routes without a hub.
package routetest

import (
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/route"
)

// Mount serves rows as a single hub would whose every caller is the user "ann", with all RBAC permissions.
func Mount(rows ...[]route.Route) *route.Table {
	return route.Mount(route.Config{
		Gate:     func(*http.Request, route.Permission) (user.Info, error) { return &user.DefaultInfo{Name: "ann"}, nil },
		ToLeader: func(next http.Handler) http.Handler { return next },
	}, route.Group{Routes: slices.Concat(rows...)})
}
