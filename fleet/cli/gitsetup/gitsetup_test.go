package gitsetup_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli/gitsetup"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestConnect(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	dir, helper := filepath.Join(home, "my fleet"), filepath.Join(home, `ann's "$helper"`)
	checktest.NoError(t, os.MkdirAll(filepath.Join(dir, "below"), 0o700))
	checktest.NoError(t, os.WriteFile(helper, []byte("echo username=ann; echo password=for-the-hub\n"), 0o600))
	git := func(input string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "git", args...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
		return string(checktest.Must(cmd.Output()))
	}
	git("", "config", "--global", "credential.helper", "!echo username=ann; echo password=for-others; :")
	git("", "config", "--global", "init.defaultBranch", "trunk")

	remote := gitsetup.Remote{Hub: "https://hub.example:8443", Repository: "fleet", CAFile: "/my ca.crt", Helper: []string{"sh", helper}}
	checktest.NoError(t, remote.Connect(t.Context(), dir))
	first := git("", "config", "--local", "--list")
	for host, want := range map[string]string{"hub.example:8443": "for-the-hub", "hub.example": "for-others", "git.example:8443": "for-others"} {
		if got := git("url=https://"+host+"/git/fleet\n", "credential", "fill"); !strings.Contains(got, want) {
			t.Errorf("%s gets %s", host, got)
		}
	}
	got := git("", "config", "--get-urlmatch", "http.sslCAInfo", remote.URL()) + git("", "symbolic-ref", "HEAD") + git("", "config", "branch.main.remote")
	if got != "/my ca.crt\nrefs/heads/main\nhub\n" {
		t.Errorf("the CA, the branch and its remote are:\n%s", got)
	}

	git("", "remote", "set-url", "hub", "https://ann:tulip@hub.example:8443/git/fleet")
	other := remote
	other.Repository = "loyalty"
	if err := other.Connect(t.Context(), dir); err == nil || strings.Contains(err.Error(), "tulip") {
		t.Errorf("a remote of another repository: %v", err)
	}
	checktest.NoError(t, remote.Connect(t.Context(), dir))
	if again := git("", "config", "--local", "--list"); again != first {
		t.Errorf("a second run leaves:\n%s\nwant:\n%s", again, first)
	}

	git("", "config", "branch.main.remote", "origin")
	remote.CAFile = ""
	checktest.NoError(t, remote.Connect(t.Context(), dir))
	if last := git("", "config", "--local", "--list"); strings.Contains(last, "ca.crt") || !strings.Contains(last, "remote=origin") {
		t.Errorf("the old CA is kept, or the user's upstream is lost:\n%s", last)
	}
	if err := remote.Connect(t.Context(), filepath.Join(dir, "below")); err == nil {
		t.Error("a working copy was made inside another")
	}
}
