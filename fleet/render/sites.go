package render

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// checkSites checks what every site says against what its apps ask for, and that its apps fit together.
//
// What is wrong at a site that the repository declares is for the author of the commit. Other sites came by themselves, perhaps since the commit was
// accepted: one of them must not keep the fleet from a release, nor the others from what they are to run. It alone is told why an app is not for it.
func (w *work) checkSites(ctx context.Context) {
	w.fitAdopted()
	needsOf := w.needsOfVariants()
	scratch := map[string]repo.Given{}
	combinations := map[string][]clash{}
	var last *place
	for _, s := range w.sites {
		lacking := map[string][]string{} // the apps that require each variable without a value
		for _, a := range s.apps {
			if n := needsOf(a.v); n.site == s {
				a.valueSet = n.resolved
			} else {
				clear(scratch)
				for _, name := range w.resolve(s, a, w.fleet.AddValuesFor(scratch, a.v.app, s.labels, s.own), n.builtins, n.names) {
					lacking[name] = append(lacking[name], a.v.app.Name)
				}
				if a.unfit == nil { // a problem is reported for each app
					n.site, n.resolved = s, a.valueSet
				}
			}
			if !w.renderer.Accepted {
				w.checkWithValues(s, a)
			}
		}
		w.reportLacking(s, lacking)
		if last != nil && slices.EqualFunc(last.apps, s.apps, func(a, b *onSite) bool { return a.v == b.v }) {
			s.lineup = last.lineup
		} else {
			s.lineup = combination(s)
		}
		last = s
		key := s.lineup
		if s.adopted {
			key += "(adopted)"
		}
		clashes, known := combinations[key]
		if !known {
			clashes = w.clashesOf(s)
			combinations[key] = clashes
		}
		w.blame(s, clashes)
	}
	w.warnOfFurtherSites()
	w.refuseHugeValues()
	w.pinImages(ctx)
	for _, s := range w.sites {
		holdBackUnrendered(s)
		w.holdBack(s)
		holdSkippingUpgrade(s)
	}
	if w.renderer.Accepted && w.renderer.SkipPlan {
		return
	}
	general := w.warnings
	w.warnings = nil // the plan shows the first warnings only, and those about sites matter most
	w.warnOfUnfit()
	w.check(check.Sites)
	w.warnings = append(w.warnings, general...)
}

// authors tells whether what is wrong at a site refuses the commit.
// A team cannot correct a site's declaration.
func (w *work) authors(s *place) bool {
	return s.declared && !w.renderer.Accepted && w.fleet.Owner == nil
}

func combination(s *place) string {
	var b strings.Builder
	for _, a := range s.apps {
		b.WriteString(a.v.app.Name)
		for _, i := range a.v.overlays {
			b.WriteString("+" + strconv.Itoa(i))
		}
		if a.v.values != nil {
			b.WriteString(a.v.key())
		}
		b.WriteByte(' ')
	}
	return b.String()
}

// resolve completes and checks the values of one app on one site. names are its declared variables, sorted.
// It returns the required ones that have no value.
func (w *work) resolve(s *place, a *onSite, given map[string]repo.Given, builtins map[string]bool, names []string) (lacking []string) {
	app := a.v.app
	if builtins[repo.VariableSite] {
		given[repo.VariableSite] = repo.Given{Value: s.name}
	}
	if builtins[repo.VariableTimeZone] && s.timeZone != "" {
		given[repo.VariableTimeZone] = repo.Given{Value: s.timeZone}
	}
	wrong := map[string]bool{}
	for _, name := range names {
		g, ok := given[name]
		if !ok {
			continue
		}
		if d, declared := app.Variables[name]; declared {
			if text, try := d.Check(g.Value); text != "" {
				if w.authors(s) || g.File != s.file { // a value of a group is the author's, whoever declared the site
					w.add(g.Finding(fmt.Sprintf("variable %s of app %s: %s", name, app.Name, text), byPlatform(app.Team, try)))
				}
				a.refuse(fmt.Sprintf("variable %s: %s", name, text), byPlatform(app.Team, fmt.Sprintf("%s (%s)", try, s.whereToEdit())))
				delete(given, name)
				wrong[name] = true
				continue
			}
			g.Value, _ = wire.Typed(d.Type, g.Value) // checked above
			given[name] = g
		}
	}
	s.setValues(a, given)
	for _, name := range names {
		if _, ok := given[name]; ok || !app.Variables[name].Required || wrong[name] {
			continue
		}
		lacking = append(lacking, name)
		a.refuse("the site has no value for "+name, byPlatform(app.Team, s.howToSet(name, app.Variables[name])))
	}
	return lacking
}

// reportLacking gives one finding for each variable without a value, however many apps require it.
func (w *work) reportLacking(s *place, lacking map[string][]string) {
	if len(lacking) == 0 || !w.authors(s) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(lacking)) {
		try := fmt.Sprintf("add `%s:` under variables of the site or of one of its groups", name)
		if slices.ContainsFunc(s.apps, func(a *onSite) bool { return a.v.app.Variables[name].Secret }) {
			try = repo.ImportSecrets
		} else if namesSecret(name) {
			try = useEncryptedFile
		}
		apps := lacking[name]
		text := fmt.Sprintf("site %s has no value for %s, which %s %s %s", s.name, name,
			prose.Pick(len(apps), "app", "apps"), prose.List(apps), prose.Pick(len(apps), "requires", "require"))
		w.add(repo.Finding{File: s.file, Line: s.line, Key: "variables", Text: text, Try: try})
	}
}

func (s *place) howToSet(name string, d repo.Variable) string {
	switch {
	case !d.Secret:
		return fmt.Sprintf("add `%s:` under variables of the site (%s), or of one of its groups in fleet.yaml", name, s.whereToEdit())
	case s.declared:
		return repo.ImportSecrets
	}
	return "declare the site in the repository, and " + repo.ImportSecrets
}

// refuse notes why a site cannot run an app. The first reason is enough: whoever removes it is told the next.
func (a *onSite) refuse(why, try string) {
	if a.unfit == nil {
		a.unfit = &refusal{why, try}
	}
}

// whereToEdit is where what a site says about itself is changed.
func (s *place) whereToEdit() string {
	if s.declared {
		return s.file
	}
	return "kubectl edit site " + s.name
}

// mostNamed is how many sites a warning names.
const mostNamed = 3

// staysAsItIs follows the app's name in a warning of warnOfUnfit.
const staysAsItIs = " stays as it is on "

// warnOfUnfit says in the plan which sites do not get which apps, all with the same reason in one line.
func (w *work) warnOfUnfit() {
	type reason struct{ app, why string }
	sites, first, order := map[reason][]string{}, map[reason]*onSite{}, []reason{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			if a.unfit == nil {
				continue
			}
			r := reason{a.v.app.Name, a.unfit.why}
			if first[r] == nil {
				first[r], order = a, append(order, r)
			}
			sites[r] = append(sites[r], s.name)
		}
	}
	for _, r := range order {
		names := strings.Join(sites[r][:min(mostNamed, len(sites[r]))], ", ")
		if more := len(sites[r]) - mostNamed; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		w.warn(fmt.Sprintf("app %s"+staysAsItIs+"%s (%s): %s; %s", r.app, plural(len(sites[r]), "site"), names, r.why, first[r].unfit.remedy))
	}
}

// clash is why apps of a site do not fit together.
type clash struct {
	apps    []string // that are to stay as they are
	why     string
	finding func(site string) repo.Finding
	told    bool // the author
}

// blame tells the author of the commit about clashes, or keeps the apps from the site.
func (w *work) blame(s *place, clashes []clash) {
	for i, c := range clashes {
		f := c.finding(s.name)
		if (w.authors(s) || w.fleet.Owner != nil) && !c.told { // the first of such sites stands for all
			w.add(f)
			clashes[i].told = true
		}
		for _, a := range s.apps {
			if slices.Contains(c.apps, a.v.app.Name) {
				a.refuse(c.why, f.Try+", or "+byPlatform(a.v.app.Team, "change the labels of the site ("+s.whereToEdit()+")"))
			}
		}
	}
}

// clashesOf checks that the apps of a site fit together: nothing is owned twice, and what an app depends on is there.
func (w *work) clashesOf(s *place) (all []clash) {
	owner := map[id]*object{}
	ownerApp := map[id]*repo.App{}
	apps := map[string]bool{}
	namespaces := map[string]bool{"default": true, "kube-system": true, "kube-public": true}
	for _, a := range s.apps {
		app := a.v.app
		apps[app.Name] = true
		if a.v.namespace != nil {
			namespaces[a.v.namespace.Name] = true
		}
		for _, o := range a.v.objects {
			i := o.id()
			if strings.Contains(i.Name, "${") && !wire.Untouched(o.data) { // two apps may give one variable different values
				name, _ := wire.Fill(i.Name, w.valuesAt(a))
				i.Name = fmt.Sprint(name)
			}
			if i.Kind == "Namespace" {
				namespaces[i.Name] = true
			}
			if other, otherApp := owner[i], ownerApp[i]; other != nil && otherApp != app {
				all = append(all, clash{apps: yielding(app, otherApp), why: fmt.Sprintf("%s is in the apps %s and %s", i, otherApp.Name, app.Name), finding: func(site string) repo.Finding {
					return o.finding([]string{"metadata", "name"}, fmt.Sprintf("%s is also in app %s (%s), and site %s has both", i, otherApp.Name, other.file, site), "keep it in one app, and let the other depend on it")
				}})
			}
			owner[i], ownerApp[i] = o, app
		}
	}
	for _, a := range s.apps {
		app := a.v.app
		for _, on := range app.DependsOn {
			if !apps[on] && !w.leftOut(s, on) && !w.checkedElsewhere(on) {
				all = append(all, clash{apps: []string{app.Name}, why: fmt.Sprintf("it depends on %s, which the site does not have", on), finding: func(site string) repo.Finding {
					return repo.Finding{File: app.File, Line: app.DependsLine, Key: "dependsOn", Text: fmt.Sprintf("site %s has app %s, but not %s", site, app.Name, on), Try: "widen the targets of " + on + ", or narrow those of this app"}
				}})
			}
		}
		for _, o := range a.v.objects {
			if i := o.id(); i.Namespace != "" && !namespaces[i.Namespace] && app.Team == nil && !strings.Contains(i.Namespace, "${") {
				w.warn(fmt.Sprintf("%s: %s: no app of site %s makes namespace %s", o.file, i.Kind+" "+i.Name, s.name, i.Namespace))
				namespaces[i.Namespace] = true // once is enough
			}
		}
	}
	return all
}

func (w *work) warn(text string) {
	w.warned++
	if !slices.Contains(w.warnings, text) {
		w.warnings = append(w.warnings, text)
	}
}
