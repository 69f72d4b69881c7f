package worker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// roles decides what each app has to do with a sale.
type roles struct {
	checks []settings.TradeCheck
	// latest has each app's newest profile, also after its removal, and before has the profile of the release before. A
	// change that takes away a route or a needed workload is the likeliest cause of an outage, and only the earlier
	// profile shows that.
	latest, before map[string]profile
}

func newRoles() roles { return roles{latest: map[string]profile{}, before: map[string]profile{}} }

func (r *roles) note(app string, p profile) { r.before[app], r.latest[app] = r.latest[app], p }

func (r *roles) of(app string, active map[string]wire.App) probation.Role {
	site := map[string]profile{}
	for name := range active {
		site[name] = r.latest[name]
	}
	for _, p := range []profile{r.latest[app], r.before[app]} {
		site[app] = p
		if slices.Contains(neededApps(site, r.checks), app) {
			return probation.Needed
		}
	}
	return r.latest[app].labelled
}

func neededApps(site map[string]profile, checks []settings.TradeCheck) (needed []string) {
	var backends []string
	for _, check := range checks {
		apps, services := answering(site, check)
		needed, backends = append(needed, apps...), append(backends, services...)
	}
	isBackend := func(service string) bool { return slices.Contains(backends, service) }
	for app, p := range site {
		if p.labelled == probation.Needed || slices.ContainsFunc(p.services, isBackend) {
			needed = append(needed, app)
		}
	}
	for i := 0; i < len(needed); i++ { // the list grows
		for _, on := range site[needed[i]].dependsOn {
			if !slices.Contains(needed, on) {
				needed = append(needed, on)
			}
		}
	}
	return needed
}

// answering returns the apps that have a check's port or its most specific route, and that route's Services.
func answering(site map[string]profile, check settings.TradeCheck) (apps, backends []string) {
	url, port := check.URL(), cmp.Or(check.Port, 443)
	if url.Scheme == "http" {
		port = cmp.Or(check.Port, 80)
	}
	var listeners []string
	best := 1
	for app, p := range site {
		if slices.Contains(p.ports, port) {
			listeners = append(listeners, app)
		}
		for _, r := range p.routes {
			rank := r.rank(strings.ToLower(check.Host), url.Path)
			if rank > best {
				best, apps, backends = rank, nil, nil
			}
			if rank == best {
				apps, backends = append(apps, app), append(backends, r.backends...)
			}
		}
	}
	// A Service on port 80 or 443 is usually an ingress controller, so there the routes count too. On any other port
	// the Service answers itself.
	if len(listeners) > 0 && port != 80 && port != 443 {
		return listeners, nil
	}
	return append(apps, listeners...), backends
}

// rank is 0 unless the route matches. As in an ingress controller, the host decides first, then the longer path.
func (r route) rank(host, path string) int {
	const perHost = 1 << 16
	prefix := strings.TrimSuffix(r.path, "/") + "/"
	switch {
	case r.exact && path != r.path, !strings.HasPrefix(path+"/", prefix):
		return 0
	case r.host == "":
		return len(prefix)
	case r.host == host:
		return 2*perHost + len(prefix)
	case strings.HasPrefix(r.host, "*.") && strings.HasSuffix(host, r.host[1:]):
		return perHost + len(prefix)
	}
	return 0
}
