package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const loginPollEvery = 2 * time.Second

// loginByCode shows a code and returns a token once the user has confirmed that code in a browser.
func loginByCode(ctx context.Context, s Streams, hub string, ca []byte) (string, error) {
	h, err := hubclient.New(&rest.Config{Host: hub, TLSClientConfig: rest.TLSClientConfig{CAData: ca}})
	if err != nil {
		return "", err
	}
	code, err := h.LoginCode(ctx)
	switch {
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return "", remedy.Instead(err, "pass the hub's CA with --ca-file or --ca-hash")
	case err != nil && remedy.Of(err) == "":
		return "", remedy.Wrap(fmt.Errorf("start single sign-on: %w", err), "give --token or --token-file; an administrator creates one with `atoll fleet user create NAME`")
	case err != nil:
		return "", err
	}
	fmt.Fprintf(s.Err, "Open %s in a browser and enter the code %s\n", wire.OneLine(code.URL), wire.OneLine(code.Code))
	deadline := time.Now().Add(time.Duration(code.ValidSeconds) * time.Second)
	for time.Now().Before(deadline) {
		if !retry.Sleep(ctx, loginPollEvery) {
			return "", ctx.Err()
		}
		grant, failed := h.LoginGrant(ctx, code)
		if failed != nil && err == nil {
			fmt.Fprintf(s.Err, "%v; still trying\n", failed) // the code survives a restart of the hub
		}
		if err = failed; grant.Expired {
			break
		}
		if grant.Token != "" {
			fmt.Fprintf(s.Err, "confirmed; the login is valid until %s\n", grant.Expires.Local().Format("2006-01-02 15:04 MST"))
			return grant.Token, nil
		}
	}
	return "", cmp.Or(err, remedy.Wrap(errors.New("the code was not confirmed in time"), "run the command again"))
}

func fleetGitCredential(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "git-credential",
		Usage:     "give git the token of your login; git runs this as a credential helper",
		ArgsUsage: "get",
		Description: "The helper answers only for the hub that you are logged in to. `atoll fleet clone` and `atoll fleet init --connect` configure it.\n\n" +
			"Example:\n\n   git config --global credential.https://hub.example.helper '!atoll fleet git-credential'",
		Flags: hubFlags(),
		Action: func(c *cli.Context) error {
			operation, err := oneArgument(c, "operation")
			if err != nil || (operation != "get" && operation != "erase") { // git also sends store, which a helper may ignore
				return err
			}
			config, err := hubConfig(c)
			if err != nil && operation == "erase" { // nothing is saved, so nothing was refused
				return nil
			}
			if err != nil {
				return err
			}
			switch token := strings.TrimSpace(config.BearerToken); {
			case token == "" || !gitAsksFor(s.In, config.Host):
			case operation == "erase": // the hub has answered 401
				fmt.Fprintf(s.Err, "%s refuses your login: %s\n", config.Host, askForToken)
			default:
				_, err = fmt.Fprintf(s.Out, "username=atoll\npassword=%s\n", token)
			}
			return err
		},
	}
}

// gitAsksFor reads a request in the format of git-credential(1) and reports whether it is for the hub.
func gitAsksFor(in io.Reader, hub string) bool {
	asked := map[string]string{}
	for lines := bufio.NewScanner(io.LimitReader(in, 64<<10)); lines.Scan() && lines.Text() != ""; {
		key, value, _ := strings.Cut(lines.Text(), "=")
		asked[key] = value
	}
	u, err := url.Parse(hub)
	return err == nil && asked["protocol"] == "https" && strings.EqualFold(strings.TrimSuffix(asked["host"], ":443"), strings.TrimSuffix(u.Host, ":443"))
}
