package credentials

import (
	"encoding/hex"
	"fmt"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Shared returns the CAs and tokens that all servers of the site share. It creates the CAs if they do not exist.
func (s Server) Shared() (formation.Shared, error) {
	if err := pki.MakeRoots(s.Config.DataDir, s.Clock); err != nil {
		return formation.Shared{}, err
	}
	roots, err := pki.ExportRoots(s.Config.DataDir)
	if err != nil {
		return formation.Shared{}, err
	}
	common := formation.Shared{Roots: roots}
	if t, err := pki.ReadToken(s.Paths.ServerToken); err == nil {
		common.ServerToken = t.Secret()
	}
	if t, err := pki.ReadToken(s.Paths.AgentToken); err == nil {
		common.AgentToken = t.Secret()
	}
	common.FormerTokens, err = pki.FormerTokens(s.Config.DataDir)
	return common, err
}

// InstallShared stores the CAs and tokens received from another server.
func (s Server) InstallShared(common formation.Shared) error {
	if err := common.Roots.Install(s.Config.DataDir); err != nil {
		return err
	}
	if common.ServerToken == "" { // the site has no tokens yet, and every server will derive the same ones
		return nil
	}
	hash, err := pki.CAHash(s.Config.DataDir)
	if err != nil {
		return err
	}
	if err := pki.AddFormerTokens(s.Config.DataDir, common.FormerTokens...); err != nil {
		return err
	}
	_, _, err = pki.EnsureTokens(s.Config.DataDir, hash, common.ServerToken, common.AgentToken)
	return err
}

// EnsureTokens writes the tokens with which agents join. All servers of a site derive the same ones.
func (s Server) EnsureTokens(caHash string) error {
	server, err := s.Config.JoinToken()
	if err != nil {
		return err
	}
	agent, err := s.Config.JoinAgentToken()
	if err != nil {
		return err
	}
	secret := server.Reveal()
	if sitetoken.Is(secret) || secret == "" {
		secret = ""
		if !exists(s.Paths.ServerToken) { // an existing token may have been rotated
			key, err := pki.SiteKey(s.Config.DataDir, "agents join")
			if err != nil {
				return err
			}
			secret = hex.EncodeToString(key)
		}
	}
	ours, agents, err := pki.EnsureTokens(s.Config.DataDir, caHash, secret, agent.Reveal())
	if err != nil {
		return err
	}
	s.noteOldToken(secret, ours, s.Paths.ServerToken)
	s.noteOldToken(agent.Reveal(), agents, s.Paths.AgentToken)
	return nil
}

// noteOldToken reports a configured token that has since been rotated. The token in the file is the valid one.
func (s Server) noteOldToken(given string, current pki.Token, file string) {
	if t, err := pki.ParseToken(given); err != nil || current.Matches(t.Secret()) { // none was given, or the right one
		return
	}
	old := remedy.Wrap(fmt.Errorf("the settings hold the %s token of before; it was rotated, and nodes join with the new one alone", current.User()),
		"put the token in %s into the settings, or take it out of them, and start atoll again", file)
	s.Note(old)
}
