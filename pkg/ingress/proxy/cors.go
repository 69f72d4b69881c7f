package proxy

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Origin") != "" && r.Header.Get("Access-Control-Request-Method") != ""
}

// answerPreflight repeats what the request asks for where the policy says "*", because browsers take "*" literally in a
// request with credentials.
func answerPreflight(policy *route.CORS, r *http.Request, h http.Header) {
	if !addCORS(policy, r, h) {
		return
	}
	allow := func(name string, allowed []string, requested string) {
		value := strings.Join(allowed, ", ")
		if slices.Contains(allowed, "*") {
			value = r.Header.Get(requested)
			h.Add("Vary", requested)
		}
		if value != "" {
			h.Set(name, value)
		}
	}
	allow("Access-Control-Allow-Methods", policy.AllowMethods, "Access-Control-Request-Method")
	allow("Access-Control-Allow-Headers", policy.AllowHeaders, "Access-Control-Request-Headers")
	if policy.MaxAge > 0 {
		h.Set("Access-Control-Max-Age", strconv.Itoa(int(policy.MaxAge.Seconds())))
	}
}

// addCORS replaces the backend's CORS headers by the policy's, and reports whether the request's origin is allowed.
func addCORS(policy *route.CORS, r *http.Request, h http.Header) bool {
	h.Del("Access-Control-Allow-Origin")
	h.Del("Access-Control-Allow-Credentials")
	h.Add("Vary", "Origin")
	origin := r.Header.Get("Origin")
	if origin == "" || !slices.ContainsFunc(policy.AllowOrigins, func(pattern string) bool { return originMatches(pattern, origin) }) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	if policy.AllowCredentials {
		h.Set("Access-Control-Allow-Credentials", "true")
	}
	if len(policy.ExposeHeaders) > 0 {
		h.Set("Access-Control-Expose-Headers", strings.Join(policy.ExposeHeaders, ", "))
	}
	return true
}

func originMatches(pattern, origin string) bool {
	pattern, origin = strings.ToLower(pattern), strings.ToLower(origin)
	before, after, wildcard := strings.Cut(pattern, "*")
	if !wildcard {
		return pattern == origin
	}
	return len(origin) > len(before)+len(after) && strings.HasPrefix(origin, before) && strings.HasSuffix(origin, after)
}
