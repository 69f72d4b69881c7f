package repo

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"

	"github.com/Masterminds/semver/v3"
)

// Chart is a Helm chart in a chart repository or an OCI registry. fleet.lock pins its content.
type Chart struct {
	Repository string // https://, http:// or oci://
	Name       string
	Version    string // a version, or a range that `atoll fleet lock` resolves
	Line       int
}

var chartNamePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// readChart reads the key chart among an app's fields. It returns nil when there is none.
func readChart(app map[string]value) *Chart {
	v, ok := app["chart"]
	if !ok {
		return nil
	}
	for _, other := range []string{"path", "archive"} {
		if f, ok := app[other]; ok {
			f.finding("cannot be combined with chart", "keep one of them")
		}
	}
	if f, ok := app["engine"]; ok && Engine(f.text()) != Helm {
		f.finding("must be helm for an app with chart", "remove the line")
	}
	return readChartOver(v, Chart{})
}

// readOverlayChart reads the key chart of an overlay. It returns nil when there is none.
func readOverlayChart(a *App, overlay map[string]value) *Chart {
	v, ok := overlay["chart"]
	switch {
	case !ok:
		return nil
	case a.Chart == nil:
		v.finding("is only for an app that has chart itself",
			"name the app's chart by repository and version, or make a second app for these sites")
		v.fields("repository", "name", "version") // one mistake hides no other
		return &Chart{}
	case v.null() || len(v.node.Content) == 0:
		v.finding("names no repository, name or version", "write `chart: {version: 1.2.3}`")
		return &Chart{}
	}
	return readChartOver(v, *a.Chart)
}

// readChartOver takes the keys that v leaves out from base.
func readChartOver(v value, base Chart) *Chart {
	fields := v.fields("repository", "name", "version")
	c := &Chart{}
	if v.node != nil {
		c.Line = v.node.Line
	}
	// read calls check for a value that is there and is text; other findings say what is wrong with the rest.
	read := func(key, inherited string, check func(f value, text string)) string {
		f, written := fields[key]
		if !written && inherited != "" {
			return inherited
		}
		if f.null() || (f.node.Tag == "!!str" && f.node.Value == "") {
			v.finding("has no "+key, "write `chart: {repository: https://charts.example.com, name: NAME, version: 1.2.3}`")
			return ""
		}
		text := f.text()
		if text != "" {
			check(f, text)
		}
		return text
	}
	c.Repository = read("repository", base.Repository, func(f value, text string) {
		u, err := url.Parse(text)
		switch {
		case err != nil || u.Host == "" || !slices.Contains([]string{"https", "http", "oci"}, u.Scheme):
			f.finding("is not the URL of a chart repository or a registry", "write https://host/path as for `helm repo add`, or oci://host/path without the chart's name")
		case u.User != nil:
			f.finding("contains a login", "remove it, and configure credentials for the host instead")
		}
	})
	c.Name = read("name", base.Name, func(f value, text string) {
		if !chartNamePattern.MatchString(text) {
			f.finding(fmt.Sprintf("%q is not the name of a chart", text), "write the name alone; any path belongs to repository")
		}
	})
	c.Version = read("version", base.Version, func(f value, text string) {
		if _, err := semver.NewConstraint(text); err != nil {
			f.finding(fmt.Sprintf("%q is neither a version nor a range", text), "write it as 1.2.3, ~1.2 or '>=1.2 <2'")
		}
	})
	return c
}
