package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/internal/remedy"
)

func hubSSOFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "sso-issuer", Usage: "issuer URL of an OpenID Connect provider; turns single sign-on on", EnvVars: []string{"ATOLL_HUB_SSO_ISSUER"}},
		&cli.StringFlag{Name: "sso-client-id", Usage: "client ID of the hub at the provider", EnvVars: []string{"ATOLL_HUB_SSO_CLIENT_ID"}},
		&cli.StringFlag{Name: "sso-client-secret-file", Usage: "file with the client secret; leave it out for a public client", EnvVars: []string{"ATOLL_HUB_SSO_CLIENT_SECRET_FILE"}},
		&cli.StringFlag{Name: "sso-ca-file", Usage: "CA of the provider's certificate; the default is the system's CAs", EnvVars: []string{"ATOLL_HUB_SSO_CA_FILE"}},
		&cli.StringSliceFlag{Name: "sso-scope", Usage: "scope to request besides openid; the default is those of profile, email, groups and offline_access that the provider announces", EnvVars: []string{"ATOLL_HUB_SSO_SCOPE"}},
		&cli.StringFlag{Name: "sso-prompt", Usage: "what the provider shows at each sign-in: consent, login or select_account; some issue refresh tokens only with consent", EnvVars: []string{"ATOLL_HUB_SSO_PROMPT"}},
		&cli.StringFlag{Name: "sso-username-claim", Usage: "claim that names a user", Value: "email", EnvVars: []string{"ATOLL_HUB_SSO_USERNAME_CLAIM"}},
		&cli.StringFlag{Name: "sso-groups-claim", Usage: "claim that lists a user's groups", Value: "groups", EnvVars: []string{"ATOLL_HUB_SSO_GROUPS_CLAIM"}},
		&cli.DurationFlag{Name: "sso-recheck", Usage: "how often the hub asks the provider about an active user", Value: 2 * time.Minute, EnvVars: []string{"ATOLL_HUB_SSO_RECHECK"}},
		&cli.DurationFlag{Name: "sso-lifetime", Usage: "time after which a user must sign in again", Value: 7 * 24 * time.Hour, EnvVars: []string{"ATOLL_HUB_SSO_LIFETIME"}},
	}
}

// hubSSO returns nil when single sign-on is off.
func hubSSO(c *cli.Context) (*hub.SSO, error) {
	if c.String("sso-issuer") == "" {
		for _, flag := range hubSSOFlags()[1:] {
			if name := flag.Names()[0]; c.IsSet(name) {
				return nil, remedy.Wrap(fmt.Errorf("--%s has no effect without --sso-issuer", name), "add --sso-issuer with the provider's issuer URL")
			}
		}
		return nil, nil
	}
	s := &hub.SSO{
		Issuer: c.String("sso-issuer"), ClientID: c.String("sso-client-id"), ClientSecretFile: c.String("sso-client-secret-file"),
		Scopes: c.StringSlice("sso-scope"), UsernameClaim: c.String("sso-username-claim"), GroupsClaim: c.String("sso-groups-claim"),
		Prompt: c.String("sso-prompt"), Recheck: c.Duration("sso-recheck"), Lifetime: c.Duration("sso-lifetime"),
	}
	if file := c.String("sso-ca-file"); file != "" {
		var err error
		if s.Roots, err = os.ReadFile(file); err == nil && !x509.NewCertPool().AppendCertsFromPEM(s.Roots) {
			err = errors.New("the file holds no certificate")
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("read --sso-ca-file: %w", err), "name a PEM file with the provider's CA")
		}
	}
	return s, nil
}
