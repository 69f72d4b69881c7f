package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

// compareVariables pushes the same changes to identical sites, and to sites with variables of their own and secrets.
func compareVariables(ctx context.Context, s settings, dir string) error {
	identical := &hub{binary: s.atoll, dir: filepath.Join(dir, "identical")}
	varied := &hub{binary: s.atoll, dir: filepath.Join(dir, "variables")}
	return compareFleets(ctx, s, s.apps, &fleetUnderTest{hub: identical, title: "Identical sites"},
		&fleetUnderTest{hub: varied, variables: true, title: "Variables and secrets"})
}

// writeVariables writes all that scripts/bench-fleet -variables adds, except for the lines in app.yaml.
func (f *fleetUnderTest) writeVariables(ctx context.Context, s settings) error {
	var errs []error
	for name, text := range gauge.SiteFiles(s.sites, func(site int) string { return fmt.Sprintf("shop-%05d", site) }) {
		errs = append(errs, f.write(name, text))
	}
	for app := range s.apps {
		dir := "apps/" + appName(app) + "/"
		_, configMap := gauge.AppVariables(app, appName(app))
		errs = append(errs, f.write(dir+"site.yaml", configMap), f.write(dir+"secret.yaml", gauge.Secret(appName(app))))
		_, err := f.cli(ctx, "secret", "encrypt", filepath.Join(f.workDir(), dir, "secret.yaml"))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
