// Package join decides from an agent's token how the agent finds its servers.
package join

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/security/rekey"
)

// FromToken reads the agent's token. A site token yields a finder, which discovers servers on the LAN. Any other token
// is returned for use with the configured server. Without a token, both results are zero.
func FromToken(cfg config.Config, skipLink func(name string) bool, log *slog.Logger) (token pki.Token, finder *formation.Finder, err error) {
	secret, err := cfg.JoinToken()
	if err != nil {
		return token, nil, err
	}
	if sitetoken.Is(secret.Reveal()) {
		finder, err = newFinder(cfg, secret.Reveal(), skipLink, log)
	} else if !secret.IsEmpty() {
		token, err = pki.ParseToken(secret.Reveal())
	}
	return token, finder, err
}

func newFinder(cfg config.Config, text string, skipLink func(name string) bool, log *slog.Logger) (*formation.Finder, error) {
	token, err := sitetoken.Parse(text)
	if err != nil {
		return nil, err
	}
	if token, err = rekey.CurrentToken(cfg.DataDir, true, token); err != nil {
		return nil, err
	}
	if !token.OfAgents() {
		log.Warn("this agent has the token of servers: whoever steals the node can make it a server and get all keys of the site",
			"try", "give it what `sudo atoll token agent` prints on a server")
	}
	dir := filepath.Join(cfg.DataDir, "agent", "etc")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	return formation.NewFinder(formation.FinderConfig{
		Token: token, Name: cfg.NodeName, Folder: dir, Hints: cfg.ServerAddresses(), SkipLink: skipLink,
	}, log)
}
