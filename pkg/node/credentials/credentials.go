// Package credentials manages what a server stores to admit others: the site token, the join tokens, the CAs that all
// servers share, and the administrator's kubeconfig.
package credentials

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/security/rekey"
	"github.com/atollhq/atoll/pkg/version"
)

// Server reads and writes the credentials of one server.
type Server struct {
	Config       config.Config
	Paths        layout.Paths
	Clock        *pki.Clock
	Log          *slog.Logger
	CheckMachine func() error // waits for the host checks and returns their result
	Note         func(error)  // adds a note to the status page
}

// defaultServers is the number of servers to which a site that started without a token can grow.
const defaultServers = 3

// LoadSiteToken returns the configured site token, else the saved one, else a new one. alone reports that the site
// begins with this server only.
func (s Server) LoadSiteToken() (token sitetoken.Token, alone bool, err error) {
	given, err := s.Config.JoinToken()
	if err != nil {
		return token, false, err
	}
	file := s.Paths.SiteToken
	saved, readErr := os.ReadFile(file)
	if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
		return token, false, fmt.Errorf("read the token of the site: %w", readErr)
	}
	if sitetoken.Is(given.Reveal()) {
		if token, err = s.currentSiteToken(given.Reveal()); err != nil {
			return token, false, err
		}
		_, damaged := sitetoken.Parse(string(saved)) // then the configured token replaces it
		if damaged == nil && strings.TrimSpace(string(saved)) != token.Original().Full() {
			if err := s.replaceSiteToken(); err != nil {
				return token, false, err
			}
		}
		return token, exists(s.Paths.BeganAlone), s.saveSiteToken(token)
	}
	if readErr == nil {
		if token, err = sitetoken.Parse(string(saved)); err != nil {
			return token, false, remedy.Instead(fmt.Errorf("read %s: %w", file, err),
				"give the site's token as --token, or copy the file from another server; restore a lone server from a snapshot")
		}
		return token, token.Servers() == 1 || exists(s.Paths.BeganAlone), nil
	}
	if len(s.Config.Servers) > 0 {
		return token, false, remedy.Wrap(errors.New("a server joins others with the token of their site only"), "print it on one of them with `atoll token site`, and give it as --token")
	}
	if token, err = sitetoken.Generate("site", defaultServers, time.Time{}); err != nil {
		return token, false, err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return token, false, fmt.Errorf("make directory: %w", err)
	}
	if err := atomicfile.Write(s.Paths.BeganAlone, []byte("this server began its site alone\n"), 0o600); err != nil {
		return token, false, err
	}
	return token, true, s.saveSiteToken(token)
}

// currentSiteToken parses the configured token, and returns its successor if a rekey has replaced the token.
func (s Server) currentSiteToken(text string) (sitetoken.Token, error) {
	configured, err := sitetoken.Parse(text)
	if err != nil {
		return configured, err
	}
	current, err := rekey.CurrentToken(s.Config.DataDir, false, configured)
	if err == nil && current.ID() != configured.ID() {
		s.Note(remedy.Wrap(errors.New("the settings hold a site token that a rekey has replaced; this server uses the new one"),
			"remove the token from the settings"))
	}
	return current, err
}

// replaceSiteToken lets a server that was started with the wrong token accept another. It fails if the server already
// holds any state of a site.
func (s Server) replaceSiteToken() error {
	if !slices.ContainsFunc([]string{s.Paths.Datastore, s.Paths.ServerCA.Cert, s.Paths.BeganAlone}, exists) {
		if err := s.CheckMachine(); err != nil { // fails if the port is taken: a server running on this directory must keep its key
			return err
		}
		blank, err := formation.ForgetIfBlank(s.Config.DataDir)
		if err != nil {
			return err
		}
		if blank {
			s.Log.Info("this node was started with another site token before, and joined no site; it goes on with the new one")
			return nil
		}
	}
	return remedy.Wrap(errors.New("the site token that was given is not that of the site to which this server belongs"),
		"leave out the token, or give the one in %s; to move this node to another site, remove its data directory first", s.Paths.SiteToken)
}

// SiteToken returns the token with which servers join the site of the server with this data directory. The token is
// renewed if it closes, or would expire within validFor.
func SiteToken(dataDir string, validFor time.Duration) (string, error) {
	token, err := savedSiteToken(dataDir)
	if err != nil {
		return "", err
	}
	if until := siteTime(dataDir).Add(validFor); token.Closes() || token.CheckTime(until) != nil {
		key, err := formation.RenewalKey(dataDir)
		if err != nil {
			return "", err
		}
		token = token.Renew(until, key)
	}
	return token.Full(), nil
}

// AgentToken is SiteToken for agents.
func AgentToken(dataDir string, validFor time.Duration) (string, error) {
	token, err := savedSiteToken(dataDir)
	if err != nil {
		return "", err
	}
	key, rotated, err := formation.AgentRenewalKey(dataDir)
	if err != nil {
		return "", err
	}
	if until := siteTime(dataDir).Add(validFor); rotated || token.CheckTime(until) != nil {
		token = token.Renew(until, key)
	}
	return token.Agents().Full(), nil
}

// siteTime is the time by which servers judge a renewal. On a machine whose clock is behind, it is later than that clock.
func siteTime(dataDir string) time.Time {
	return pki.NewClock(dataDir, version.BuiltAt()).Read().Effective
}

func savedSiteToken(dataDir string) (sitetoken.Token, error) {
	text, err := os.ReadFile(layout.New(dataDir).SiteToken)
	if err != nil {
		return sitetoken.Token{}, remedy.Wrap(fmt.Errorf("this machine is no server of a site: %w", err), "run this with sudo on a server of the site")
	}
	return sitetoken.Parse(string(text))
}

func (s Server) saveSiteToken(token sitetoken.Token) error {
	if err := os.MkdirAll(filepath.Dir(s.Paths.SiteToken), 0o700); err != nil {
		return remedy.Wrap(fmt.Errorf("make directory: %w", err), "make the data directory writable, or choose another with --data-dir")
	}
	_, err := atomicfile.WriteIfChanged(s.Paths.SiteToken, []byte(token.Original().Full()+"\n"), 0o600)
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
