package cli

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/gateway/crd"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/security/pki"
)

func gatewayAPICommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "gateway-api",
		Usage:       "manage the Gateway API CRDs of this site",
		Subcommands: []*cli.Command{gatewayAPIInstall(s)},
	}
}

func gatewayAPIInstall(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "install",
		Usage: "install the CRDs of Gateway, HTTPRoute, GRPCRoute, GatewayClass and ReferenceGrant",
		Description: "Run this once before you apply a Gateway with kubectl. A site of a fleet installs the CRDs by itself.\n" +
			"CRDs that somebody else installed are never changed. Safe to interrupt and to repeat.\n\n" +
			"Examples:\n\n   sudo atoll gateway-api install\n   atoll gateway-api install --kubeconfig shop.yaml",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig of the site; by default that of this server"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(errors.New("gateway-api install takes no arguments"))
			}
			cfg, err := gatewayAPIConfig(c)
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "Installing the Gateway API CRDs. On a busy server this can take a minute.")
			result, err := crd.Install(c.Context, cfg)
			switch {
			case err != nil:
				return remedy.Wrap(err, "check `atoll status`, then repeat the command")
			case result.Foreign:
				fmt.Fprintf(s.Out, "The site has its own Gateway API CRDs (%s). atoll uses them and has changed nothing.\n",
					cmp.Or(result.Version, "unknown version"))
			case result.Changed:
				fmt.Fprintf(s.Out, "Installed Gateway API %s. Use gatewayClassName: atoll.\n", result.Version)
			default:
				fmt.Fprintf(s.Out, "Gateway API %s is already installed.\n", result.Version)
			}
			return nil
		},
	}
}

func gatewayAPIConfig(c *cli.Context) (*rest.Config, error) {
	file := c.String("kubeconfig")
	if file == "" {
		dir, err := dataDirOf(c)
		if err != nil {
			return nil, err
		}
		file = pki.PathsIn(dir).AdminKubeconfig
	}
	cfg, err := yamlfile.Load(file, func() (*rest.Config, error) { return clientcmd.BuildConfigFromFlags("", file) })
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the kubeconfig %s: %w", file, err), "run this with sudo on a server, or set --kubeconfig")
	}
	cfg.Timeout = time.Minute
	return cfg, nil
}
