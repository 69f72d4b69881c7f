package render

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const useEncryptedFile = "put the value into an encrypted Secret or values file (`atoll fleet secret encrypt`), and remove the variable; " +
	"if each site has its own, give the variable `type: secret`, and " + repo.ImportSecrets

// namesSecret reports whether a key or a variable is named like a secret, and not like a reference to one.
func namesSecret(name string) bool {
	return secretKey.MatchString(name) && !referenceKey.MatchString(name)
}

// secretAtEnd matches the names whose value may be the name of a Secret.
var secretAtEnd = regexp.MustCompile(`(?i)secret$`)

// isClearSecret reports whether a key with this value is a secret in clear text.
func isClearSecret(key, value string) bool {
	reference := secretAtEnd.MatchString(key) && objectName.MatchString(value)
	return value != "" && namesSecret(key) && !notSecret.MatchString(value) && !reference
}

// scanVariables refuses the values of variables that are named like secrets. The hub stores and shows variables in
// clear text.
func (w *work) scanVariables() {
	named := map[*repo.App][]string{}
	for _, app := range w.fleet.Apps {
		for _, name := range slices.Sorted(maps.Keys(app.Variables)) {
			if namesSecret(name) && !app.Variables[name].Secret {
				named[app] = append(named[app], name)
				w.scanDefault(app, name)
			}
		}
	}
	if len(named) == 0 {
		return
	}
	released := map[repo.Finding]bool{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			for _, name := range named[a.v.app] {
				if f, found := w.secretAt(s, a, name); found {
					old, _ := w.before.previous.valuesAt(s.name, a.v.app.Name)
					released[f] = released[f] || old[name] == a.values[name]
				}
			}
		}
	}
	for _, f := range repo.Findings(slices.Collect(maps.Keys(released))).Sorted() {
		w.refuseIf(!released[f], f)
	}
}

// secretAt is silent about values that are not in the commit: those of undeclared sites, and the platform's for a team.
func (w *work) secretAt(s *place, a *onSite, name string) (f repo.Finding, found bool) {
	value, _ := a.values[name].(string)
	if w.fleet.Owner != nil || !isClearSecret(name, value) {
		return f, false
	}
	given := w.fleet.ValuesFor(a.v.app, s.labels, s.own)[name]
	if (!s.declared && given.File == s.file) || w.fileAllowed(given.File) {
		return f, false
	}
	return given.Finding("looks like a secret in clear text", secretVariableRemedy(given.File)), true
}

func (w *work) scanDefault(app *repo.App, name string) {
	value, _ := app.Variables[name].Default.(string)
	if !isClearSecret(name, value) || w.fileAllowed(app.File) {
		return
	}
	isNew := true
	for _, digest := range w.releasedBundles(app.Name) {
		if b := w.before.contents(digest).bundle; b != nil && manifest.ValuesIn(b, nil)[name] == value {
			isNew = false
		}
	}
	w.refuseIf(isNew, repo.Finding{
		File: app.File, Line: app.Variables[name].Line, Key: "variables." + name + ".default",
		Text: "looks like a secret in clear text", Try: secretVariableRemedy(app.File),
	})
}

func secretVariableRemedy(file string) string {
	return fmt.Sprintf("%s; if it is no secret, add %s to an app.yaml", useEncryptedFile, allowEntry("clearText", "/"+file))
}

// placeholderOnly matches a ${NAME} that is no variable of the app, after protectText has escaped it.
var placeholderOnly = regexp.MustCompile(`^\$(\$\{\w+\})$`)

// checkPlaceholders finds the passwords that another tool was to fill in.
func checkPlaceholders(o *object, allow string) {
	for _, e := range secretPlaces(o) {
		if m := placeholderOnly.FindStringSubmatch(e.value); m != nil {
			o.refuseIfNew(o.finding(e.at, fmt.Sprintf("%s would be the text %s, because the app declares no such variable", e.name, m[1]),
				"take the value from an encrypted Secret"+allow), e.at)
		}
	}
}
