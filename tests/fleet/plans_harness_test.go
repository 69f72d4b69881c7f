package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sim"
)

const pullRequestsPage = "../../docs/fleet/pull-requests.md"

// simulateNodes runs sites that report one node for each size, and returns when all are connected.
func simulateNodes(h *hubProcess, name string, count int, gibibytes []int64, labels ...string) {
	h.t.Helper()
	roots, err := os.ReadFile(h.caFile())
	noError(h.t, err)
	cfg := sim.Config{Hub: h.url(), Roots: roots, Sites: count, Name: name, Log: slog.New(slog.DiscardHandler)}
	for i, size := range gibibytes {
		cfg.Nodes = append(cfg.Nodes, wire.Node{Name: fmt.Sprint("n", i), Ready: true, Role: "server", CPU: 4000, Memory: size << 30})
	}
	cfg.Tokens = func(_ context.Context, uses int) (string, error) {
		args := []string{"fleet", "token", "create", "--servers", "0", "--uses", fmt.Sprint(uses)}
		for _, label := range labels {
			args = append(args, "--label", label)
		}
		return h.ask(args...)
	}
	s, err := sim.New(cfg)
	noError(h.t, err)
	done := make(chan error, 1)
	go func() { done <- s.Run(h.t.Context()) }()
	h.t.Cleanup(func() { noError(h.t, <-done) })
	eventually(h.t, 2*time.Minute, "simulated sites online", func() error {
		if f := s.Figures(); f.Online != int64(count) {
			return fmt.Errorf("%+v", f)
		}
		return nil
	})
}

// pullRequestCI runs the manual's workflow. A worktree stands in for the Git host, and a script for gh.
type pullRequestCI struct {
	origin *worktree
	bin    string
	values *strings.Replacer // of the workflow's expressions
	token  string
}

// newPullRequestCI runs the manual's commands that create the user.
func newPullRequestCI(origin *worktree) *pullRequestCI {
	h, t := origin.h, origin.h.t
	ci := &pullRequestCI{origin: origin, bin: t.TempDir()}
	for name, script := range map[string]string{
		"gh":    `while [ $# -gt 0 ]; do [ "$1" != --body-file ] || cp "$2" comment.md; shift; done`,
		"atoll": `exec '` + binary(t) + `' "$@"`,
	} {
		noError(t, os.WriteFile(filepath.Join(ci.bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700))
	}
	dir := t.TempDir()
	setup := sectionsWithCommands(t, pullRequestsPage)[1].blocks[0]
	if code := ci.shell(dir, setup, "ATOLL_FLEET_KUBECONFIG="+h.kubeconfig()); code != 0 {
		t.Fatalf("the user is not created: exit %d", code)
	}
	token, tokenErr := os.ReadFile(filepath.Join(dir, "ci.token"))
	ca, err := os.ReadFile(h.caFile())
	noError(t, errors.Join(err, tokenErr))
	ci.token = strings.TrimSpace(string(token))
	ci.values = strings.NewReplacer("${{ github.token }}", "unused", "${{ github.event.number }}", "7",
		"${{ vars.HUB }}", h.url(), "${{ vars.HUB_CA }}", string(ca), "${{ secrets.ATOLL_FLEET_TOKEN }}", ci.token)
	return ci
}

func (ci *pullRequestCI) shell(dir, script string, env ...string) (exitCode int) {
	t := ci.origin.h.t
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-c", script)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + dir, "PATH=" + ci.bin + ":" + os.Getenv("PATH")}, env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Logf("a step ends with %v: %s", err, out)
	}
	return cmd.ProcessState.ExitCode()
}

// check opens a pull request with some files, runs the job and returns its comment.
func (ci *pullRequestCI) check(wantCode int, files map[string]string) (comment string) {
	w, t := ci.origin, ci.origin.h.t
	t.Helper()
	w.git("checkout", "-q", "--detach", "main")
	w.commit("a pull request", files)
	w.git("update-ref", "refs/pull/7/head", "HEAD")
	w.git("checkout", "-q", "main")
	page, err := os.ReadFile(pullRequestsPage)
	noError(t, err)
	var workflow struct {
		Jobs map[string]struct {
			Env   map[string]string
			Steps []struct {
				Env map[string]string
				Run string
			}
		}
	}
	noError(t, yaml.Unmarshal(regexp.MustCompile("(?s)```yaml\n(.*?) *```").FindSubmatch(page)[1], &workflow))
	job, dir, code := workflow.Jobs["plan"], t.TempDir(), 0
	for _, step := range job.Steps {
		env := []string{"GITHUB_BASE_REF=main", "GITHUB_SERVER_URL=" + filepath.Dir(w.dir), "GITHUB_REPOSITORY=" + filepath.Base(w.dir)}
		for _, more := range []map[string]string{job.Env, step.Env} {
			for name, value := range more {
				env = append(env, name+"="+ci.values.Replace(value))
			}
		}
		if code = ci.shell(dir, strings.ReplaceAll(step.Run, "amd64", runtime.GOARCH), env...); code != 0 {
			break
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "comment.md"))
	if err != nil || code != wantCode {
		t.Errorf("the job ends with %d, want %d: %v", code, wantCode, err)
	}
	t.Logf("the comment:\n%s", text)
	return string(text)
}
