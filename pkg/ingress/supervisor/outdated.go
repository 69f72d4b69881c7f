package supervisor

import (
	"context"
	"net/http"
	"slices"
	"syscall"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// restrictOutdated keeps another release's proxy from serving a route to everybody that has been restricted since. Such
// a proxy serves for as long as this release's does not start, and answers on its open connections while it drains.
//
// A proxy refuses a table with fields that it does not know. It then gets one in which the authenticated routes answer
// 503, and is killed if it refuses that too.
func (r *reconciler) restrictOutdated(ctx context.Context, table route.Table) {
	if len(r.outdated) == 0 || !restricts(table) {
		return
	}
	accepts := func(p *process, table route.Table) bool {
		data, err := route.Marshal(table)
		if err != nil {
			return false
		}
		problems, err := p.update(ctx, data, r.sockets)
		return err == nil && !slices.ContainsFunc(problems, func(p route.Problem) bool { return p.Down })
	}
	r.outdated = slices.DeleteFunc(r.outdated, func(p *process) bool {
		if accepts(p, table) || accepts(p, forFirstRelease(table)) || ctx.Err() != nil {
			return false
		}
		r.log.Warn("previous ingress proxy is stopped because it cannot restrict access", "pid", p.handle.Pid)
		r.stop(p, syscall.SIGKILL)
		return true
	})
}

func restricts(table route.Table) bool {
	for rule := range table.Rules() {
		// An Ingress whose restriction cannot be enforced yet has a Status.
		if rule.Auth != nil || rule.ClientCert != nil || rule.Status != 0 || len(rule.AllowSources)+len(rule.DenySources) > 0 {
			return true
		}
	}
	return false
}

// forFirstRelease returns a copy of a table with only the fields that every proxy knows.
func forFirstRelease(table route.Table) route.Table {
	behindProxy := len(table.TrustedProxies) > 0
	table.Listeners, table.CipherSuites, table.TrustedProxies = slices.Clone(table.Listeners), nil, nil
	for i := range table.Listeners {
		l := &table.Listeners[i]
		l.Users, l.ClientCAs, l.Hosts = nil, nil, slices.Clone(l.Hosts)
		l.WantsClientCerts = false
		for j := range l.Hosts {
			l.Hosts[j].Rules = slices.Clone(l.Hosts[j].Rules)
		}
	}
	for rule := range table.Rules() {
		rule.AccessLog, rule.Overflow = false, nil
		// Source ranges would be compared with the front proxy's address, which may admit every client.
		needsClient := behindProxy && len(rule.AllowSources)+len(rule.DenySources) > 0
		if rule.Auth != nil || rule.ClientCert != nil || needsClient {
			*rule = route.Rule{Name: rule.Name, Match: rule.Match, Status: http.StatusServiceUnavailable}
		}
	}
	return table
}
