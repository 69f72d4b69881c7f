package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

func certificatePath() []string { return []string{"metadata", "annotations", appcert.Annotation} }

// certificateProblems checks the annotation of one object, without regard to other objects.
func (c *Commit) certificateProblems(o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
	problem := schema.Problem{Path: certificatePath()}
	name, annotated := dryrun.At(filled, problem.Path).(string)
	if !annotated || g.In(problem) {
		return nil
	}
	if !o.is("", "Service") { // a chart may put one annotation on all its objects
		c.warnOf(o.Locate(problem.Path, "has no effect on a "+o.kind(), "annotate a Service"))
	} else if err := appcert.CheckSecretName(name); err != nil {
		problem.Text, problem.Try = err.Error(), remedy.Of(err)
		return []schema.Problem{problem}
	}
	return nil
}

// certificateCheck finds the Services that would get no certificate at a site.
type certificateCheck struct {
	commit  *Commit
	lineups map[string]*certificateUsers
	warned  map[[2]string]bool // by Service and remedy, because one site is example enough
}

// certificateUsers is what the sites with the same variants have in common.
type certificateUsers struct {
	services    []*Object
	ingresses   []*Object // with a host below appcert.Domain
	settings    *Object   // nil if no app has SiteSettings
	settingsApp *Variant
}

func newCertificateCheck(c *Commit) *certificateCheck {
	return &certificateCheck{c, map[string]*certificateUsers{}, map[[2]string]bool{}}
}

// check only warns of a missing opt-in, since a site may have SiteSettings from outside the repository.
func (c *certificateCheck) check(s *Site) {
	if s.Adopted { // such a site holds the app back
		return
	}
	if c.lineups[s.Lineup] == nil {
		c.lineups[s.Lineup] = c.findUsers(s)
	}
	users := c.lineups[s.Lineup]
	if len(users.services)+len(users.ingresses) == 0 {
		return
	}
	why, try := "the site has not opted in", settings.OptInToCertificates
	if err := appcert.CheckSite(s.Name); err != nil {
		why, try = err.Error(), remedy.Of(err)
	} else if c.commit.Fleet.Owner != nil || c.optedIn(s, users) { // a team's commit lacks the platform's settings
		return
	}
	text := strings.TrimSuffix("gets no certificate at site "+s.Name, " at site ") + ": " + why
	for _, o := range users.services {
		c.warnOnce(o, certificatePath(), text, try)
	}
	for _, o := range users.ingresses {
		c.warnOnce(o, []string{"spec", "rules"}, text+", so clients that trust only the hub's root refuse this host", try)
	}
}

func (c *certificateCheck) warnOnce(o *Object, path []string, text, try string) {
	if key := [2]string{o.id().String(), try}; !c.warned[key] {
		c.warned[key] = true
		c.commit.warnOf(o.NamedFinding(path, text, try))
	}
}

func hasHostInZone(ingress *Object) bool {
	rules, _ := dryrun.At(ingress.Data, []string{"spec", "rules"}).([]any)
	return slices.ContainsFunc(rules, func(rule any) bool { return strings.HasSuffix(manifest.Text(rule, "host"), "."+appcert.Domain) })
}

func (c *certificateCheck) optedIn(s *Site, users *certificateUsers) bool {
	i := slices.IndexFunc(s.Apps, func(a SiteApp) bool { return a.Variant == users.settingsApp })
	if i < 0 {
		return false
	}
	path, data := []string{"spec", "certificates", "issuer"}, users.settings.Data
	variables := variablesAt(users.settings, path...)
	if len(variables) > 0 {
		data = manifest.Fill(data, s.Apps[i].allValues())
	}
	return s.Apps[i].lacks(variables) || manifest.Text(data, path...) == settings.IssuerHub
}

// findUsers also refuses a Secret that two objects of the site would write.
func (c *certificateCheck) findUsers(s *Site) *certificateUsers {
	users, writers := &certificateUsers{}, map[manifest.ID]*Object{}
	for _, a := range s.Apps {
		for _, o := range a.Variant.Objects {
			switch {
			case manifest.WantsCertificate(o.Data):
				users.services = append(users.services, o)
			case o.is("networking.k8s.io", "Ingress") && hasHostInZone(o):
				users.ingresses = append(users.ingresses, o)
			case o.is("", "Secret"):
				writers[o.id()] = o
			case o.is(settings.Group, settings.Kind):
				users.settings, users.settingsApp = o, a.Variant
			}
		}
	}
	for _, o := range users.services {
		if other := writers[manifest.CertificateSecret(o.Data)]; other != nil {
			text := fmt.Sprintf("names the same Secret as %s (%s)", other.id(), other.File)
			c.commit.refuse(o.NamedFinding(certificatePath(), text, "name a Secret of its own; the site creates it"))
		}
		writers[manifest.CertificateSecret(o.Data)] = o
	}
	return users
}
