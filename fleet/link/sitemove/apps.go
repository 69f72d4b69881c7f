package sitemove

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// App is what a comparison needs of one assigned app.
type App struct {
	Name   string      `json:"name"`
	Bundle wire.Digest `json:"bundle,omitempty"`
	// Content is equal for bundles that put the same into a cluster.
	Content wire.Digest `json:"content,omitempty"`
	Values  string      `json:"values,omitempty"` // a digest of the variables, and of why the app is unfit
	// Problem is why the site runs something else, or why the new hub cannot deliver the app.
	Problem string `json:"problem,omitempty"`
}

// CheckApps bounds a list from another machine, and makes its texts safe to print.
func CheckApps(apps []App) error {
	if len(apps) > 2*wire.MaxApps || slices.ContainsFunc(apps, func(a App) bool { return !wire.ValidName(a.Name) }) {
		return errors.New("the list of apps is too long, or has an invalid name")
	}
	for i := range apps {
		apps[i].Problem = wire.OneLine(apps[i].Problem)
	}
	return nil
}

// Describe summarises assigned apps. states are what the site reports of them, and read returns a bundle.
func Describe(assigned []wire.App, states []wire.AppStatus, read func(wire.Digest) ([]byte, error)) ([]App, error) {
	var apps []App
	for _, a := range assigned {
		content, err := contentOf(a.Bundle, read)
		if err != nil {
			return nil, fmt.Errorf("read app %s: %w", a.Name, err)
		}
		values := wire.App{Variables: a.Variables, Unfit: a.Unfit}.Key()
		apps = append(apps, App{Name: a.Name, Bundle: a.Bundle, Content: content, Values: values})
	}
	for _, st := range states {
		var problem string
		switch {
		case st.Wait.Reason != "":
			problem = "a change waits at the site, and the new hub may activate the change"
		case st.State == wire.StateRolledBack:
			problem = "the site has rolled it back, and may try the failed release again"
		default:
			continue
		}
		if i := slices.IndexFunc(apps, func(a App) bool { return a.Name == st.Name }); i >= 0 {
			apps[i].Problem = problem
		} else { // its removal waits
			apps = append(apps, App{Name: st.Name, Problem: problem})
		}
	}
	return apps, nil
}

// contentOf ignores the capability level, which depends on whether a hub hosts an image or caches it. Hooks and charts
// run again under another digest, so for those only the digest itself will do.
func contentOf(digest wire.Digest, read func(wire.Digest) ([]byte, error)) (wire.Digest, error) {
	data, err := read(digest)
	if err != nil {
		return "", err
	}
	b, err := wire.DecodeBundle(data)
	if err != nil || b.Chart != nil || len(b.Hooks) > 0 {
		return digest, err
	}
	b.Requires = 0
	_, content, err := b.Encode()
	return content, err
}

// Change is one difference between a site's apps and those that the new hub would assign.
type Change struct {
	App  string `json:"app"`
	Kind Kind   `json:"kind"`
	Why  string `json:"why"`
}

// Kind says what a move does to an app.
type Kind string

// The kinds of changes.
const (
	Added   Kind = "added"
	Changed Kind = "changed"
	Removed Kind = "removed"
	Broken  Kind = "broken" // the new hub cannot deliver the app
)

// Compare lists the differences, by app.
func Compare(have, offered []App) (changes []Change) {
	left := map[string]App{}
	for _, a := range have {
		left[a.Name] = a
	}
	for _, a := range offered {
		old, had := left[a.Name]
		delete(left, a.Name)
		switch {
		case a.Problem != "":
			changes = append(changes, Change{a.Name, Broken, a.Problem})
		case !had:
			changes = append(changes, Change{a.Name, Added, "only the new hub assigns it"})
		case old.Problem != "":
			changes = append(changes, Change{a.Name, Changed, old.Problem})
		case old.Bundle != a.Bundle && old.Content != a.Content:
			changes = append(changes, Change{a.Name, Changed, "its manifests, image digests or encrypted secrets differ"})
		case old.Values != a.Values:
			changes = append(changes, Change{a.Name, Changed, "its variables differ"})
		}
	}
	for name := range left {
		changes = append(changes, Change{name, Removed, "the new hub does not assign it"})
	}
	slices.SortFunc(changes, func(a, b Change) int { return strings.Compare(a.App, b.App) })
	return changes
}

// Refusal returns an error that names the changes which the user has not allowed, or nil.
func Refusal(changes []Change, allowed []string) error {
	var reasons []string
	for _, c := range changes {
		if c.Kind == Broken || (c.Kind != Added && !slices.Contains(allowed, c.App)) {
			reasons = append(reasons, fmt.Sprintf("app %s would be %s: %s", c.App, c.Kind, c.Why))
		}
	}
	if reasons == nil {
		return nil
	}
	err := errors.New(strings.Join(reasons, "; "))
	if slices.ContainsFunc(changes, func(c Change) bool { return c.Kind == Broken }) {
		return remedy.Wrap(err, "encrypt the app's secrets to the new hub too, or give that hub the images; then push, and let its rollout finish")
	}
	return remedy.Wrap(err,
		"give the new hub the same release, and let its rollout finish; to accept a changed or removed app, add --allow-change APP")
}
