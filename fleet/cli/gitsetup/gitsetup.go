// Package gitsetup runs the user's Git to make working copies that push to a hub.
//
// All settings are in the working copy's own configuration and apply to the hub's URL only. None is a secret: Git asks a
// credential helper for the token.
package gitsetup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	remoteName = "hub"
	// CAVariable overrides the CA of every Git configuration.
	CAVariable = "GIT_SSL_CAINFO"
)

// Remote is a repository at a hub.
type Remote struct {
	Hub, Repository string
	CAFile          string   // empty if the machine's CAs verify the hub
	Helper          []string // the credential helper and its arguments
}

// URL is the address from which Git clones.
func (r Remote) URL() string { return r.Hub + "/git/" + r.Repository }

type setting struct{ key, value string }

func (r Remote) settings() []setting {
	var words []string
	for _, word := range r.Helper {
		words = append(words, "'"+strings.ReplaceAll(filepath.ToSlash(word), "'", `'\''`)+"'")
	}
	http, helper := "http."+r.Hub+"/.", "credential."+r.Hub+".helper"
	all := []setting{
		{helper, ""}, // drops the user's other helpers, which would store the token, or answer with an old one
		{helper, "!" + strings.Join(words, " ")},
		{http + "version", "HTTP/1.1"}, // libcurl 7.88 corrupts pushes through a load balancer that offers HTTP/2
	}
	if r.CAFile == "" {
		return all
	}
	all = append(all, setting{http + "sslCAInfo", filepath.ToSlash(r.CAFile)})
	if runtime.GOOS == "windows" { // Schannel ignores sslCAInfo by default, and the hub's CA has no revocation list
		all = append(all, setting{http + "schannelUseSSLCAInfo", "true"}, setting{http + "schannelCheckRevoke", "false"})
	}
	return all
}

// Clone clones into a missing or empty directory. Git's own messages go to progress.
func (r Remote) Clone(ctx context.Context, dir string, progress io.Writer) error {
	args := []string{"-c", "init.defaultBranch=main", "clone", "--origin", remoteName} // for a repository without commits
	for _, s := range r.settings() {
		args = append(args, "--config", s.key+"="+s.value)
	}
	cmd := r.command(ctx, append(args, "--", r.URL(), dir)...)
	cmd.Stderr = progress
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("clone %s: %w", r.URL(), explainMissing(err))
	}
	return nil
}

// Publish commits all changes of a clone and pushes them. user is the author if Git knows none. The hub's answer goes to
// progress.
func (r Remote) Publish(ctx context.Context, dir, user, subject string, progress io.Writer) error {
	commit := []string{"commit", "--quiet", "--allow-empty", "--message", subject}
	if _, err := r.run(ctx, dir, "var", "GIT_COMMITTER_IDENT"); err != nil {
		commit = append([]string{"-c", "user.name=" + user, "-c", "user.email=" + user}, commit...)
	}
	for _, step := range [][]string{{"add", "--all", "--force"}, commit} {
		if _, err := r.run(ctx, dir, step...); err != nil {
			return err
		}
	}
	cmd := r.command(ctx, "push", remoteName, "HEAD")
	cmd.Dir, cmd.Stderr = dir, progress
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("push to %s: %w", r.URL(), err)
	}
	return nil
}

// InWorkingCopy reports whether a directory is in a Git working copy, at any depth.
func InWorkingCopy(dir string) bool {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return false
	}
	for ; ; dir = filepath.Dir(dir) {
		if isRoot(dir) {
			return true
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

func isRoot(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// Connect gives a directory the remote, after `git init` if necessary. It can be repeated. The branch main pushes to the
// hub unless it already has an upstream.
func (r Remote) Connect(ctx context.Context, dir string) error {
	if !isRoot(dir) && InWorkingCopy(dir) {
		return remedy.Wrap(fmt.Errorf("%s is inside another Git working copy", dir), "name the root of that working copy, or move the directory out of it")
	}
	var steps [][]string
	if !isRoot(dir) {
		steps = append(steps, []string{"init", "--quiet"}, []string{"symbolic-ref", "HEAD", "refs/heads/main"})
	}
	old, err := r.configuration(ctx, dir)
	if err != nil {
		return err
	}
	const urlKey = "remote." + remoteName + ".url"
	if address, ok := old[urlKey]; ok && withoutLogin(address) != r.URL() {
		return remedy.Wrap(fmt.Errorf("the remote %s of %s is not %s", remoteName, dir, r.URL()), // its URL may hold a token
			"check --team and your login, or run `git remote remove %s` there", remoteName)
	}
	all := append(r.settings(), setting{urlKey, r.URL()}, setting{"remote." + remoteName + ".fetch", "+refs/heads/*:refs/remotes/" + remoteName + "/*"})
	if old["branch.main.remote"] == "" {
		all = append(all, setting{"branch.main.remote", remoteName}, setting{"branch.main.merge", "refs/heads/main"})
	}
	if key := "http." + r.Hub + "/.sslcainfo"; r.CAFile == "" && old[key] != "" {
		steps = append(steps, []string{"config", "--unset-all", key})
	}
	for i, s := range all {
		how := "--replace-all"
		if i > 0 && all[i-1].key == s.key {
			how = "--add"
		}
		steps = append(steps, []string{"config", how, s.key, s.value})
	}
	for _, step := range steps {
		if _, err := r.run(ctx, dir, step...); err != nil {
			return err
		}
	}
	return nil
}

// configuration returns the working copy's own settings, with the last value of each key.
func (r Remote) configuration(ctx context.Context, dir string) (map[string]string, error) {
	if !isRoot(dir) {
		return nil, nil
	}
	out, err := r.run(ctx, dir, "config", "--local", "--list", "--null")
	values := map[string]string{}
	for entry := range strings.SplitSeq(out, "\x00") {
		key, value, _ := strings.Cut(entry, "\n")
		values[key] = value
	}
	return values, err
}

func withoutLogin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	u.User = nil
	return strings.TrimSuffix(strings.TrimSuffix(u.String(), "/"), ".git")
}

func (r Remote) run(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := r.command(ctx, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		return "", fmt.Errorf("git %s in %s: %w", args[0], dir, explainMissing(err))
	}
	return string(out), nil
}

// command hides the variables that point Git at another repository, as they do in a hook, or at another CA.
func (r Remote) command(ctx context.Context, args ...string) *exec.Cmd {
	hidden := []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_COMMON_DIR", "GIT_INDEX_FILE", "GIT_CONFIG"}
	if r.CAFile != "" {
		hidden = append(hidden, CAVariable)
	}
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(hidden, name)
	})
	cmd.Env = append(cmd.Env, "GIT_TERMINAL_PROMPT=0")
	return cmd
}

func explainMissing(err error) error {
	if errors.Is(err, exec.ErrNotFound) {
		return remedy.Wrap(err, "install Git")
	}
	return err
}
