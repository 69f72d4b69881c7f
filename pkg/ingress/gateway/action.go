package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// newAction translates all of a rule but its matches. A backend that does not resolve leaves the rule valid.
func newAction(spec gatewayv1.HTTPRouteRule, from referrer, refs references) (r route.Rule, unresolved *problem, err error) {
	switch {
	case spec.Retry != nil:
		err = errors.New("atoll does not support retry; remove that field")
	//lint:ignore SA1019 a route that sets the field must be refused
	case spec.SessionPersistence != nil:
		err = errors.New("atoll does not support sessionPersistence; remove that field")
	case spec.Timeouts != nil:
		r.Timeouts, err = timeouts(*spec.Timeouts)
	}
	for _, f := range spec.Filters {
		err = cmp.Or(err, applyFilter(&r, f))
	}
	for _, ref := range spec.BackendRefs {
		backend, p := refs.backend(from, ref.BackendRef)
		unresolved = cmp.Or(unresolved, p)
		if from.kind == kindGRPCRoute && backend.Protocol != route.HTTPS {
			backend.Protocol = route.H2C
		}
		for _, f := range ref.Filters {
			err = cmp.Or(err, applyBackendFilter(&backend, f))
		}
		r.Backends = append(r.Backends, backend)
	}
	return r, unresolved, err
}

// applyFilter goes by the field that is set, which the CRD ties to the type.
func applyFilter(r *route.Rule, f gatewayv1.HTTPRouteFilter) (err error) {
	switch {
	case f.RequestHeaderModifier != nil:
		r.RequestHeaders = headerEdits(*f.RequestHeaderModifier)
	case f.ResponseHeaderModifier != nil:
		r.ResponseHeaders = headerEdits(*f.ResponseHeaderModifier)
	case f.RequestRedirect != nil:
		to := f.RequestRedirect
		r.Redirect = &route.Redirect{
			Status: ptr.Deref(to.StatusCode, http.StatusFound), Scheme: ptr.Deref(to.Scheme, ""),
			Host: string(ptr.Deref(to.Hostname, "")), Port: uint16(ptr.Deref(to.Port, 0)), //nolint:gosec // the CRD bounds it
		}
		r.Redirect.Path, err = pathRewrite(to.Path)
	case f.URLRewrite != nil:
		r.RewriteHost = string(ptr.Deref(f.URLRewrite.Hostname, ""))
		r.RewritePath, err = pathRewrite(f.URLRewrite.Path)
	case f.CORS != nil:
		r.CORS = &route.CORS{
			AllowOrigins: texts(f.CORS.AllowOrigins), AllowMethods: texts(f.CORS.AllowMethods),
			AllowHeaders: texts(f.CORS.AllowHeaders), ExposeHeaders: texts(f.CORS.ExposeHeaders),
			AllowCredentials: ptr.Deref(f.CORS.AllowCredentials, false), MaxAge: time.Duration(f.CORS.MaxAge) * time.Second,
		}
	default:
		err = fmt.Errorf("atoll does not support the filter %s; remove the filter", f.Type)
	}
	return err
}

func applyBackendFilter(b *route.Backend, f gatewayv1.HTTPRouteFilter) error {
	switch {
	case f.RequestHeaderModifier != nil:
		b.RequestHeaders = headerEdits(*f.RequestHeaderModifier)
	case f.ResponseHeaderModifier != nil:
		b.ResponseHeaders = headerEdits(*f.ResponseHeaderModifier)
	default:
		return fmt.Errorf("atoll supports only header modifiers on a backendRef; remove the filter %s there", f.Type)
	}
	return nil
}

func headerEdits(f gatewayv1.HTTPHeaderFilter) route.HeaderEdits {
	return route.HeaderEdits{Remove: f.Remove, Set: headers(f.Set), Add: headers(f.Add)}
}

// headers keeps the first of names that differ only in case, as Gateway API asks.
func headers(specs []gatewayv1.HTTPHeader) (list []route.Header) {
	for _, spec := range specs {
		if !slices.ContainsFunc(list, func(h route.Header) bool { return strings.EqualFold(h.Name, string(spec.Name)) }) {
			list = append(list, route.Header{Name: string(spec.Name), Value: spec.Value})
		}
	}
	return list
}

func pathRewrite(m *gatewayv1.HTTPPathModifier) (*route.PathRewrite, error) {
	switch {
	case m == nil:
		return nil, nil
	case m.ReplaceFullPath != nil:
		return &route.PathRewrite{Type: route.RewriteFull, Value: *m.ReplaceFullPath}, nil
	case m.ReplacePrefixMatch != nil:
		return &route.PathRewrite{Type: route.RewritePrefix, Value: *m.ReplacePrefixMatch}, nil
	}
	return nil, fmt.Errorf("atoll does not support the path modifier %s", m.Type)
}

// timeouts takes the shorter of the two limits, since a request is sent to a backend once. Either limit replaces the
// default wait for the response header, and zero removes the limit.
func timeouts(spec gatewayv1.HTTPRouteTimeouts) (t route.Timeouts, err error) {
	for _, text := range []*gatewayv1.Duration{spec.Request, spec.BackendRequest} {
		if text == nil {
			continue
		}
		d, err := time.ParseDuration(string(*text))
		if err != nil {
			return t, fmt.Errorf("timeouts: %w", err)
		}
		t.Read = route.NoTimeout
		if d > 0 && (t.Request == 0 || d < t.Request) {
			t.Request = d
		}
	}
	return t, nil
}

func texts[T ~string](values []T) (list []string) {
	for _, v := range values {
		list = append(list, string(v))
	}
	return list
}
