package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
)

func tokenCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "token",
		Usage: "manage the tokens with which nodes join this site",
		Subcommands: []*cli.Command{
			tokenCreate(s), tokenList(s), tokenDelete(s), tokenGenerate(s), tokenSite(s), tokenAgent(s), tokenRotate(s),
		},
	}
}

// tokenStore reaches the tokens of the running site.
func tokenStore(c *cli.Context) (*formation.Secrets, string, error) {
	client, dir, err := siteAPI(c)
	if err != nil {
		return nil, "", err
	}
	return formation.NewSecrets(client.CoreV1()), dir, nil
}

// siteAPI reaches the API of the server that runs here, with the rights of an administrator.
func siteAPI(c *cli.Context) (client kubernetes.Interface, dataDir string, err error) {
	dir, err := dataDirOf(c)
	if err != nil {
		return nil, "", err
	}
	file := pki.PathsIn(dir).AdminKubeconfig
	if _, err := os.Stat(file); err != nil {
		return nil, "", remedy.Wrap(fmt.Errorf("this machine is no server: %w", err), "run this with sudo on a server of the site, after `atoll server` was started")
	}
	cfg, err := clientcmd.BuildConfigFromFlags("", file)
	if err != nil {
		return nil, "", err
	}
	cfg.Timeout = 15 * time.Second
	client, err = kubernetes.NewForConfig(cfg)
	return client, dir, err
}

func tokenCreate(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "create",
		Usage:       "create an expiring token that lets agents join",
		Description: "Examples:\n\n   sudo atoll token create\n   sudo atoll token create --ttl 30m --description \"new till\"",
		Flags: append([]cli.Flag{
			&cli.DurationFlag{Name: "ttl", Usage: "lifetime of the token; 0 never expires", Value: 24 * time.Hour},
			&cli.StringFlag{Name: "description", Usage: "what the token is for"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			store, dir, err := tokenStore(c)
			if err != nil {
				return err
			}
			made, err := store.CreateToken(c.Context, c.Duration("ttl"), c.String("description"))
			if err != nil {
				return err
			}
			hash, err := pki.CAHash(dir)
			if err != nil {
				return err
			}
			full, err := pki.NewToken(hash, "", made.Text())
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, full.Full())
			return nil
		},
	}
}

func tokenList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list expiring tokens, without their secrets",
		Description: "Example:\n\n   sudo atoll token list",
		Flags:       append([]cli.Flag{cmdline.Output("json")}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			store, _, err := tokenStore(c)
			if err != nil {
				return err
			}
			tokens, err := store.Tokens(c.Context)
			if err != nil {
				return err
			}
			if c.String("output") == "json" {
				out := json.NewEncoder(s.Out)
				out.SetIndent("", "  ")
				return out.Encode(tokens)
			}
			tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "ID\tEXPIRES\tDESCRIPTION")
			for _, t := range tokens {
				expires := "never"
				if !t.Expires.IsZero() {
					expires = t.Expires.Format(time.RFC3339)
					if t.Expires.Before(time.Now()) {
						expires += " (expired)"
					}
				}
				printable.Rowf(tw, "%s\t%s\t%s\n", t.ID, expires, t.Description)
			}
			return tw.Flush()
		},
	}
}

func tokenDelete(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "delete",
		Usage:       "revoke a token; nodes that joined with it stay",
		ArgsUsage:   "ID",
		Description: "Example:\n\n   sudo atoll token delete abcdef",
		Flags:       config.FlagsNamed("data-dir"),
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("name one token"), "`atoll token list` shows their ids"))
			}
			store, _, err := tokenStore(c)
			if err != nil {
				return err
			}
			if err := store.DeleteToken(c.Context, c.Args().First()); err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "deleted")
			return nil
		},
	}
}

func tokenGenerate(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "generate",
		Usage: "print a new token; nothing is stored",
		Description: "With --site, prints the site token to give to every node of a new site. Without it, prints a secret for the first server\nof a site that starts with one node.\n\n" +
			"Examples:\n\n   atoll token generate --site shop-0421 --servers 3\n   atoll token generate",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "site", Usage: "name of the site: lower-case letters, digits and dashes"},
			&cli.IntFlag{Name: "servers", Usage: "number of servers in the site: 1, 3 or 5", Value: 3},
			&cli.DurationFlag{Name: "ttl", Usage: "how long the token can form or join the site; with 0, until a week after its last server has joined. Renew it on a server with atoll token site"},
		},
		Action: func(c *cli.Context) error {
			if !c.IsSet("site") {
				if c.IsSet("servers") || c.IsSet("ttl") {
					return argument.Wrong(remedy.Wrap(errors.New("a token with servers or a lifetime is that of a site"), "name the site too: --site shop-0421"))
				}
				fmt.Fprintln(s.Out, pki.GenerateSecret())
				return nil
			}
			var expires time.Time
			if ttl := c.Duration("ttl"); ttl < 0 || ttl > 0 && ttl < time.Hour {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("%s is no lifetime for a site token, which counts in hours", ttl), "give at least 1h, or 0 for a token without a fixed end"))
			} else if ttl > 0 {
				expires = time.Now().Add(ttl)
			}
			token, err := sitetoken.Generate(c.String("site"), c.Int("servers"), expires)
			if err != nil {
				return argument.Wrong(err)
			}
			fmt.Fprintln(s.Out, token.Full())
			return nil
		},
	}
}

// renewFor is how long a renewed site token is good, unless somebody says it.
const renewFor = 24 * time.Hour

func tokenSite(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "site",
		Usage:       "print the token with which more nodes join this site",
		Description: "The token is renewed, because the one that formed the site stops admitting servers after a week.\n\nExamples:\n\n   sudo atoll token site\n   sudo atoll token site --ttl 2h",
		Flags: append([]cli.Flag{
			&cli.DurationFlag{Name: "ttl", Usage: "minimum remaining lifetime of the token", Value: renewFor},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			text, err := node.SiteToken(dir, c.Duration("ttl"))
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, text)
			return nil
		},
	}
}

func tokenAgent(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "agent",
		Usage:     "print the token with which agents find and join this site; it cannot start a server",
		ArgsUsage: "[SITE-TOKEN]",
		Description: "The agent token is derived from the site token. Use it on nodes that are not physically secure.\nWith SITE-TOKEN, the command works on any machine, before the site exists.\n\n" +
			"Examples:\n\n   sudo atoll token agent\n   atoll token agent \"$(cat site-token)\"",
		Flags: append([]cli.Flag{
			&cli.DurationFlag{Name: "ttl", Usage: "minimum remaining lifetime of the token", Value: renewFor},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			if text := c.Args().First(); text != "" {
				token, err := sitetoken.Parse(text)
				if err != nil {
					return argument.Wrong(err)
				}
				fmt.Fprintln(s.Out, token.Agents().Full())
				return nil
			}
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			text, err := node.AgentToken(dir, c.Duration("ttl"))
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, text)
			return nil
		},
	}
}

func tokenRotate(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "rotate",
		Usage: "replace the secret of the server or agent token; nodes that have joined stay",
		Description: "The new token is random unless --new-token-file is given. It takes effect on this server only; the output includes\na command to run on the other servers of the site.\n" +
			"Tokens that `atoll token agent` printed before the rotation no longer let an agent join.\n\n" +
			"Example:\n\n   sudo atoll token rotate",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "agent", Usage: "replace the agent token; the server token changes too if both are the same"},
			&cli.StringFlag{Name: "new-token-file", Usage: "file with the new secret"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			user, file := pki.UserServer, pki.PathsIn(dir).ServerToken
			if c.Bool("agent") {
				user, file = pki.UserAgent, pki.PathsIn(dir).AgentToken
			}
			old, err := pki.ReadToken(file)
			if err != nil {
				return remedy.Wrap(err, "run this with sudo on a server of the site")
			}
			next := ""
			if name := c.String("new-token-file"); name != "" {
				t, err := pki.ReadToken(name)
				if err != nil {
					return err
				}
				next = t.Full()
			}
			made, err := pki.RotateToken(dir, user, old.Full(), next)
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, made.Full())
			ctx, cancel := context.WithTimeout(c.Context, memberWithin)
			defer cancel()
			servers, err := siteServers(ctx)
			fmt.Fprint(s.Err, otherServers(servers, err == nil, made))
			return nil
		},
	}
}

// otherServers says how the other servers of the site come to a rotated token, each of which lets nodes join by its own file. It is empty for a site that is
// known to have none.
func otherServers(servers []status.Server, known bool, made pki.Token) string {
	where, option := "the other servers of the site, if it has any", ""
	if known {
		var names []string
		for _, server := range servers {
			if !server.Here {
				names = append(names, server.Name)
			}
		}
		if len(names) == 0 {
			return ""
		}
		where = strings.Join(names, " and ")
	}
	if made.User() == pki.UserAgent {
		option = "--agent "
	}
	return fmt.Sprintf("This server takes the new token now. Run this on %s, unless it was done:\n\n   echo '%s' | sudo atoll token rotate %s--new-token-file /dev/stdin\n",
		where, strings.ReplaceAll(made.Full(), "'", `'\''`), option)
}
