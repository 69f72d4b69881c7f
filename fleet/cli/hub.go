package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/internal/hubclient"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/remedy"
)

// hubFlags adds the flags of every command that contacts a hub.
func hubFlags(more ...cli.Flag) []cli.Flag {
	return append(more, &cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig file for the hub", EnvVars: []string{"ATOLL_FLEET_KUBECONFIG"}})
}

// loginFile is the kubeconfig that `atoll fleet login` writes.
func loginFile() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("find the user's configuration directory: %w", err), "set HOME, or name a kubeconfig with --kubeconfig")
	}
	return filepath.Join(dir, "atoll", "hub.kubeconfig"), nil
}

// connectHub finds the hub: --kubeconfig, the login, or a hub on this machine.
func connectHub(c *cli.Context) (*hubclient.Client, error) {
	path, err := hubFile(c)
	if err != nil {
		return nil, err
	}
	return connectFile(path)
}

// hubFile is the kubeconfig of the hub.
func hubFile(c *cli.Context) (string, error) {
	path := c.String("kubeconfig")
	if path == "" {
		login, err := loginFile()
		if err == nil {
			if _, err := os.Stat(login); err == nil {
				path = login
			}
		}
	}
	const local = "/var/lib/atoll-hub/admin.kubeconfig"
	if path == "" {
		if _, err := os.Stat(local); err == nil {
			path = local
		}
	}
	if path == "" {
		return "", argument.Wrong(remedy.Wrap(errors.New("no hub is known"), "log in with `atoll fleet login https://hub.example --token TOKEN`, or name a kubeconfig with --kubeconfig"))
	}
	return filepath.Abs(path)
}

func connectFile(path string) (*hubclient.Client, error) {
	config, err := clientcmd.BuildConfigFromFlags("", path)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read %s: %w", path, err), "log in again with `atoll fleet login`")
	}
	return hubclient.New(config)
}
