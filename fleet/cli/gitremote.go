package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/cli/gitsetup"
	"github.com/atollhq/atoll/internal/remedy"
)

// hubRemote describes the repository of --team, or else the fleet's, at the hub of the user's login. It contacts no hub.
func hubRemote(c *cli.Context) (gitsetup.Remote, error) {
	remote := gitsetup.Remote{Repository: cmp.Or(c.String("team"), "fleet")}
	kubeconfig, err := hubFile(c)
	if err != nil {
		return remote, err
	}
	config, err := hubConfig(c)
	if err != nil {
		return remote, err
	}
	if config.BearerToken == "" {
		return remote, remedy.Wrap(fmt.Errorf("%s holds no token, which Git needs", kubeconfig),
			"log in as a user with `atoll fleet login`, and leave --kubeconfig and ATOLL_FLEET_KUBECONFIG unset")
	}
	program, err := stableExecutable()
	if err != nil {
		return remote, err
	}
	remote.Hub = strings.TrimSuffix(config.Host, "/")
	remote.Helper = []string{program, "fleet", "git-credential", "--kubeconfig", kubeconfig}
	remote.CAFile, err = caFileForGit(kubeconfig, config)
	return remote, err
}

// stableExecutable prefers this binary's name in PATH, which may be a link that outlives an upgrade.
func stableExecutable() (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the atoll binary: %w", err)
	}
	inPath, lookErr := exec.LookPath("atoll")
	found, foundErr := os.Stat(inPath)
	running, runningErr := os.Stat(program)
	if errors.Join(lookErr, foundErr, runningErr) == nil && os.SameFile(found, running) {
		return inPath, nil
	}
	return program, nil
}

// caFileForGit returns the file that each later login updates. A login of an earlier version lacks that file, and another
// kubeconfig has no directory of its own, so the file is written here too.
func caFileForGit(kubeconfig string, config *rest.Config) (string, error) {
	if len(config.CAData) == 0 {
		return config.CAFile, nil
	}
	login, err := loginFile()
	if err == nil && kubeconfig != login {
		login, err = additionalLoginFile(config.Host)
	}
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Dir(login), 0o700); err != nil {
		return "", err
	}
	return caFileOf(login), saveCA(login, config.CAData)
}

func warnOfCAVariable(w io.Writer, remote gitsetup.Remote) {
	if remote.CAFile != "" && os.Getenv(gitsetup.CAVariable) != "" {
		fmt.Fprintf(w, "Warning: the variable %s hides the hub's CA from Git; unset it before you push or pull.\n", gitsetup.CAVariable)
	}
}
