package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
	"github.com/atollhq/atoll/pkg/remedy"
)

func certificatePath() []string { return []string{"metadata", "annotations", appcert.Annotation} }

func wantsCertificate(o *object) bool {
	return o.annotation(appcert.Annotation) != "" && o.is("", "Service")
}

// certificateSecret returns the Secret that a site creates for a Service.
func certificateSecret(service *object) id {
	return id{Kind: "Secret", Namespace: service.id().Namespace, Name: service.annotation(appcert.Annotation)}
}

// usesCertificates reports whether a site below level wire.CapabilityCertificates would refuse or ignore an object.
func usesCertificates(o *object) bool {
	return wantsCertificate(o) || (o.is(settings.Group, settings.Kind) && setsAnyPath(o.data, "spec.certificates"))
}

// certificateProblems checks the annotation by itself.
func (w *work) certificateProblems(o *object, filled map[string]any, g guesses) []schema.Problem {
	problem := schema.Problem{Path: certificatePath()}
	name, annotated := dryrun.At(filled, problem.Path).(string)
	if !annotated || g.in(problem) {
		return nil
	}
	if !o.is("", "Service") { // a chart may put one annotation on all its objects
		w.warnOf(o.finding(problem.Path, "has no effect on a "+o.kind(), "annotate a Service"))
	} else if err := appcert.CheckSecretName(name); err != nil {
		problem.Text, problem.Try = err.Error(), remedy.Of(err)
		return []schema.Problem{problem}
	}
	return nil
}

// certificateCheck finds the Services that would get no certificate at a site.
type certificateCheck struct {
	w       *work
	lineups map[string]*certificateUsers
	warned  map[[2]string]bool // by Service and remedy, because one site is example enough
}

// certificateUsers is what the sites with the same variants have in common.
type certificateUsers struct {
	services    []*object
	ingresses   []*object // with a host below appcert.Domain
	settings    *object   // nil if no app has SiteSettings
	settingsApp *variant
}

func newCertificateCheck(w *work) *certificateCheck {
	return &certificateCheck{w, map[string]*certificateUsers{}, map[[2]string]bool{}}
}

// check only warns of a missing opt-in, since a site may have SiteSettings from outside the repository.
func (c *certificateCheck) check(s *place) {
	if s.adopted { // such a site holds the app back
		return
	}
	if c.lineups[s.lineup] == nil {
		c.lineups[s.lineup] = c.findUsers(s)
	}
	users := c.lineups[s.lineup]
	if len(users.services)+len(users.ingresses) == 0 {
		return
	}
	why, try := "the site has not opted in", settings.OptInToCertificates
	if err := appcert.CheckSite(s.name); err != nil {
		why, try = err.Error(), remedy.Of(err)
	} else if c.w.fleet.Owner != nil || c.optedIn(s, users) { // a team's commit lacks the platform's settings
		return
	}
	text := strings.TrimSuffix("gets no certificate at site "+s.name, " at site ") + ": " + why
	for _, o := range users.services {
		c.warnOnce(o, certificatePath(), text, try)
	}
	for _, o := range users.ingresses {
		c.warnOnce(o, []string{"spec", "rules"}, text+", so clients that trust only the hub's root refuse this host", try)
	}
}

func (c *certificateCheck) warnOnce(o *object, path []string, text, try string) {
	if key := [2]string{o.id().String(), try}; !c.warned[key] {
		c.warned[key] = true
		c.w.warnOf(namedFinding(o, path, text, try))
	}
}

func hasHostInZone(ingress *object) bool {
	rules, _ := dryrun.At(ingress.data, []string{"spec", "rules"}).([]any)
	return slices.ContainsFunc(rules, func(rule any) bool { return strings.HasSuffix(textAt(rule, "host"), "."+appcert.Domain) })
}

func (c *certificateCheck) optedIn(s *place, users *certificateUsers) bool {
	i := slices.IndexFunc(s.apps, func(a *onSite) bool { return a.v == users.settingsApp })
	if i < 0 {
		return false
	}
	path, data := []string{"spec", "certificates", "issuer"}, users.settings.data
	variables := variablesAt(users.settings, path...)
	if len(variables) > 0 {
		data = withValues(data, c.w.valuesAt(s.apps[i]))
	}
	return s.apps[i].lacks(variables) || textAt(data, path...) == settings.IssuerHub
}

// findUsers also refuses a Secret that two objects of the site would write.
func (c *certificateCheck) findUsers(s *place) *certificateUsers {
	users, writers := &certificateUsers{}, map[id]*object{}
	for _, a := range s.apps {
		for _, o := range a.v.objects {
			switch {
			case wantsCertificate(o):
				users.services = append(users.services, o)
			case o.is("networking.k8s.io", "Ingress") && hasHostInZone(o):
				users.ingresses = append(users.ingresses, o)
			case o.is("", "Secret"):
				writers[o.id()] = o
			case o.is(settings.Group, settings.Kind):
				users.settings, users.settingsApp = o, a.v
			}
		}
	}
	for _, o := range users.services {
		if other := writers[certificateSecret(o)]; other != nil {
			text := fmt.Sprintf("names the same Secret as %s (%s)", other.id(), other.file)
			c.w.add(namedFinding(o, certificatePath(), text, "name a Secret of its own; the site creates it"))
		}
		writers[certificateSecret(o)] = o
	}
	return users
}

// issues reports whether a Service of an app makes the site create a Secret.
func (c *contents) issues(secret id) bool {
	for _, o := range c.objects {
		if wantsCertificate(o) && certificateSecret(o) == secret {
			return true
		}
	}
	return false
}
