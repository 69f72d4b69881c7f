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

// repo is somebody's working copy of the fleet.
type repo struct {
	hub   *hub
	dir   string
	token string // of the user who pushes
}

// newRepo makes one with so many apps, and nothing committed.
func newRepo(ctx context.Context, h *hub, dir string, apps int) (*repo, error) {
	r := &repo{hub: h, dir: dir}
	token, err := h.client(ctx, h.program, "fleet", "user", "create", "bench", "--group", "system:masters")
	if err != nil {
		return nil, err
	}
	r.token = strings.TrimSpace(token)
	for i := range apps {
		if err := errors.Join(r.write(i, "1.0.0"), r.writeFile("apps/"+appName(i)+"/app.yaml", "description: "+appName(i)+"\n")); err != nil {
			return nil, err
		}
	}
	return r, errors.Join(
		os.WriteFile(filepath.Join(dir, "fleet.yaml"), []byte("fleet: 1\nkubernetes: \"1.36\"\nnamespace: default\n"), 0o600),
		r.git(ctx, "init", "-q", "-b", "main"),
		r.git(ctx, "remote", "add", "hub", "https://bench:"+r.token+"@"+hubAddress+"/git/fleet"))
}

func appName(app int) string { return fmt.Sprintf("app%02d", app) }

// write makes an app, or gives it another version of its image.
func (r *repo) write(app int, version string) error {
	name := appName(app)
	dir := filepath.Join(r.dir, "apps", name)
	text := gauge.App(name, version, 2)
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "objects.yaml"), []byte(text), 0o600))
}

func (r *repo) commit(ctx context.Context) error {
	return errors.Join(r.git(ctx, "add", "-A"), r.git(ctx, "commit", "-q", "-m", "a release"))
}

func (r *repo) git(ctx context.Context, args ...string) error {
	// A released hub offers HTTP/2, over which some versions of libcurl damage a push.
	options := []string{"-C", r.dir, "-c", "user.name=bench", "-c", "user.email=bench@example.com", "-c", "http.version=HTTP/1.1"}
	_, err := r.hub.client(ctx, "git", append(options, args...)...)
	return err
}
