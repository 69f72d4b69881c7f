package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// hubFlags adds the flags of every command that contacts a hub.
func hubFlags(more ...cli.Flag) []cli.Flag {
	return append(more, regionFlag(), hubKubeconfigFlag())
}

func hubKubeconfigFlag() cli.Flag {
	return &cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig file for the hub", EnvVars: []string{"ATOLL_FLEET_KUBECONFIG"}}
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
	config, err := hubConfig(c)
	if err != nil {
		return nil, err
	}
	return hubclient.New(config)
}

// withHub returns the action of a command that has nothing to check before it contacts the hub.
func withHub(act func(*cli.Context, *hubclient.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		h, err := connectHub(c)
		if err != nil {
			return err
		}
		return act(c, h)
	}
}

// withHubAndName is withHub for a command with one argument. The argument is checked first, so that a usage error
// needs no hub.
func withHubAndName(what string, act func(c *cli.Context, h *hubclient.Client, name string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		name, err := oneArgument(c, what)
		if err != nil {
			return err
		}
		return withHub(func(c *cli.Context, h *hubclient.Client) error { return act(c, h, name) })(c)
	}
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
		return "", argument.Wrong(remedy.Wrap(errors.New("no hub is known"), "log in with the command that `atoll fleet user create` printed, or with `atoll fleet login URL`; or name a kubeconfig with --kubeconfig"))
	}
	return filepath.Abs(path)
}

func readKubeconfig(path string) (*rest.Config, error) {
	return yamlfile.Load(path, func() (*rest.Config, error) { return clientcmd.BuildConfigFromFlags("", path) })
}

func hubConfig(c *cli.Context) (*rest.Config, error) {
	path, err := hubFile(c)
	if err != nil {
		return nil, err
	}
	config, err := readKubeconfig(path)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read %s: %w", path, err), "log in again with `atoll fleet login`")
	}
	config.Host = hubclient.RegionURL(config.Host, c.String("region"))
	return config, nil
}
