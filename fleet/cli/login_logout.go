package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetLogout(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "logout",
		Usage: "end your login, and remove the saved token and kubeconfig",
		Description: "The hub ends a token of single sign-on, so copies of it stop working too, such as a registry client's.\n" +
			"A local token may be in use elsewhere, and stays valid until `atoll fleet user delete` deletes it.\n\n" +
			"Examples:\n\n   atoll fleet logout\n   atoll fleet logout --local",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "local", Usage: "remove the saved login without contacting the hub"},
			&cli.StringFlag{Name: "additional", Usage: "end the additional login to the hub with this `URL` instead"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return argument.Wrong(remedy.Wrap(errors.New("logout takes no argument"), "run `atoll fleet logout`, or `atoll fleet logout --additional URL`"))
			}
			path, err := loginFile()
			if c.IsSet("additional") {
				path, err = additionalLoginFile(c.String("additional"))
			}
			if err != nil {
				return err
			}
			token, err := os.ReadFile(tokenFileOf(path))
			outcome := "logged out here; the token stays valid at the hub until it expires or `atoll fleet user delete` deletes it"
			switch {
			case errors.Is(err, fs.ErrNotExist):
				outcome = "you are not logged in"
			case err != nil:
				return fmt.Errorf("read the saved token: %w", err)
			case strings.HasPrefix(string(token), ssoapi.TokenPrefix) && !c.Bool("local"):
				if err := endAtHub(c.Context, path, strings.TrimSpace(string(token))); err != nil {
					return remedy.Wrap(fmt.Errorf("you are still logged in: %w", err), "try again, or remove only the saved login with --local")
				}
				outcome = "logged out; the hub has ended the token"
			}
			for _, file := range []string{tokenFileOf(path), path} {
				if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return fmt.Errorf("remove the saved login: %w", err)
				}
			}
			fmt.Fprintln(s.Err, outcome)
			return nil
		},
	}
}

func endAtHub(ctx context.Context, kubeconfig, token string) error {
	config, err := readKubeconfig(kubeconfig)
	if err != nil {
		return fmt.Errorf("read %s: %w", kubeconfig, err)
	}
	h, err := hubclient.New(rest.AnonymousClientConfig(config))
	if err != nil {
		return err
	}
	return h.Logout(ctx, token)
}
