package rekey

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

const (
	serverTokenFile = "server/site-token"
	agentTokenFile  = "agent/cred/site-token"
	// formerTokensFile is outside server/, because a node keeps its settings through a rejoin and a snapshot restore.
	formerTokensFile = "agent/cred/former-site-tokens"
)

// CurrentToken returns the configured site token, or its successor if a rekey has replaced the token. Settings come
// from flags, files and the environment, so a rekey cannot rewrite them.
func CurrentToken(dataDir string, agent bool, configured sitetoken.Token) (sitetoken.Token, error) {
	former, err := formerTokens(dataDir)
	if err != nil || !slices.Contains(former, tokenID(configured)) {
		return configured, err
	}
	file := serverTokenFile
	if agent {
		file = agentTokenFile
	}
	current, err := readToken(filepath.Join(dataDir, file))
	if errors.Is(err, fs.ErrNotExist) {
		return configured, nil
	}
	return current, err
}

// tokenID is the same for a token's renewals and for its form for agents.
func tokenID(token sitetoken.Token) string { return fmt.Sprintf("%x", token.ID()) }

func formerTokens(dataDir string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, formerTokensFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

func readToken(path string) (sitetoken.Token, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return sitetoken.Token{}, fmt.Errorf("read the site token: %w", err)
	}
	return sitetoken.Parse(string(text))
}
