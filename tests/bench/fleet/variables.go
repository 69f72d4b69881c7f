package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

// addVariablesAndSecrets declares all sites with values of their own, and gives every app variables and a secret.
func (r *repo) addVariablesAndSecrets(ctx context.Context, apps, sites int) error {
	if err := os.MkdirAll(filepath.Join(r.dir, "sites"), 0o700); err != nil {
		return err
	}
	for name, text := range gauge.SiteFiles(sites, siteName) {
		err := r.writeFile(name, text)
		if err != nil {
			return err
		}
	}
	for i := range apps {
		name := appName(i)
		variables, configMap := gauge.AppVariables(i, name)
		dir := "apps/" + name + "/"
		err := errors.Join(
			r.writeFile(dir+"app.yaml", variables),
			r.writeFile(dir+"site.yaml", configMap),
			r.writeSecret(ctx, name))
		if err != nil {
			return err
		}
	}
	return nil
}

// writeSecret gives an app a new password.
func (r *repo) writeSecret(ctx context.Context, app string) error {
	file := "apps/" + app + "/secret.yaml"
	if err := r.writeFile(file, gauge.Secret(app)); err != nil {
		return err
	}
	_, err := r.hub.client(ctx, r.hub.program, "fleet", "secret", "encrypt", filepath.Join(r.dir, file))
	return err
}

// rotateSecret measures the release for which the hub, unlike for a new image, encrypts something for every site.
func (b *bench) rotateSecret(ctx context.Context) error {
	if !b.variables {
		return nil
	}
	if err := b.repo.writeSecret(ctx, appName(0)); err != nil {
		return err
	}
	c, err := b.release(ctx)
	if err != nil {
		return err
	}
	b.say("one secret changed: push to 99 % activated, s", "", "%.1f", c.active)
	b.say("the hub's CPU time for it, s", "", "%.1f", c.cpu)
	b.say("bytes to a site", "", "%.0f", c.down)
	return nil
}

func (r *repo) writeFile(name, text string) error {
	return os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600)
}
