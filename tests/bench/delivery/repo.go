package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

const (
	fleetBranch = "main"
	fluxBranch  = "flux" // the hub keeps it, and neither checks nor renders it

	firstVersion = "1.0.0"
)

// change is one commit, and how a site shows that it has it.
type change struct {
	apps  map[string]string // objects by the name of their app, which is theirs too
	kinds []kind            // each app has one object of each that changes
	text  string            // which contains this afterwards, if it was there before
	ready bool              // each Deployment has a ready pod afterwards
}

// greeting comes before anything is measured: when it has arrived, the way is open.
func greeting() change {
	return change{apps: map[string]string{"hello": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: hello}\n"}, kinds: []kind{configMaps}}
}

func allApps() change {
	c := change{apps: map[string]string{}, kinds: []kind{deployments, services, configMaps}}
	for i := range apps {
		c.add(i, firstVersion)
	}
	return c
}

// bump gives one app another image. The rounds are spread over the apps, in case their order matters.
func bump(round int) change {
	version := fmt.Sprintf("1.1.%d", round)
	c := change{apps: map[string]string{}, kinds: []kind{deployments}, text: ":" + version}
	c.add(round*7%apps, version)
	return c
}

func (c change) add(app int, version string) {
	name := fmt.Sprintf("app%02d", app)
	c.apps[name] = gauge.App(name, version, 0) // pods and images would hide the bytes and the memory of the delivery
}

// repo is somebody's working copy of one branch.
type repo struct {
	hub         *hub
	dir, branch string
}

// commit makes the working copy too, if there is none.
func (r repo) commit(ctx context.Context, c change) error {
	files := map[string]string{}
	for name, objects := range c.apps {
		files["apps/"+name+"/objects.yaml"] = objects
		if r.branch == fleetBranch {
			files["apps/"+name+"/app.yaml"] = "description: " + name + "\n"
			files["fleet.yaml"] = "fleet: 1\nkubernetes: \"1.36\"\nnamespace: default\n"
		}
	}
	for name, text := range files {
		file := filepath.Join(r.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	for _, args := range [][]string{{"init", "-b", r.branch}, {"add", "-A"}, {"commit", "-m", "a release"}} {
		if err := r.git(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

func (r repo) push(ctx context.Context) error {
	return r.git(ctx, "push", strings.Replace(r.hub.gitURL(), "://", "://"+user+":"+r.hub.password+"@", 1), r.branch)
}

func (r repo) git(ctx context.Context, args ...string) error {
	_, err := r.hub.client(ctx, "git", append([]string{"-C", r.dir, "-c", "user.name=" + user, "-c", "user.email=bench@example.com"}, args...)...)
	return err
}
