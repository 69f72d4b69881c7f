package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// sitesPerFile is how many sites one file of the repository declares, as a region's would.
const sitesPerFile = 100

// Every app has a variable that differs at every site. Every third also has one of its own, so that a site's apps do
// not all have the same values.
const (
	commonVariables = "variables:\n  shopName: {type: string, required: true}\n"
	ownVariable     = "  lanes: {type: int, default: 4}\n"
	siteConfig      = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s-site}\ndata: {shop: \"${shopName}\"%s}\n"
	secret          = "apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\nstringData: {password: %s}\n"
)

// addVariablesAndSecrets declares all sites with values of their own, and gives every app variables and a secret.
func (r *repo) addVariablesAndSecrets(ctx context.Context, apps, sites int) error {
	if err := os.MkdirAll(filepath.Join(r.dir, "sites"), 0o700); err != nil {
		return err
	}
	for first := 0; first < sites; first += sitesPerFile {
		var text strings.Builder
		for i := first; i < min(sites, first+sitesPerFile); i++ {
			fmt.Fprintf(&text, "---\nsite: %s\nlabels: {region: r%d}\nvariables: {shopName: Shop %d, lanes: %d}\n",
				siteName(i), i/sitesPerFile, i, 1+i%12)
		}
		if err := r.writeFile(fmt.Sprintf("sites/r%d.yaml", first/sitesPerFile), text.String()); err != nil {
			return err
		}
	}
	for i := range apps {
		name, variables, lanes := appName(i), commonVariables, ""
		if i%3 == 0 {
			variables, lanes = variables+ownVariable, `, lanes: "${lanes} lanes"`
		}
		dir := "apps/" + name + "/"
		err := errors.Join(
			r.writeFile(dir+"app.yaml", variables),
			r.writeFile(dir+"site.yaml", fmt.Sprintf(siteConfig, name, lanes)),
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
	if err := r.writeFile(file, fmt.Sprintf(secret, app, rand.Text())); err != nil {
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
