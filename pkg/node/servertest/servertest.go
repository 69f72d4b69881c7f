// Package servertest prepares the data directory of a server for tests.
package servertest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// Alone makes dir the data directory of a server that is the only member of its cluster. It creates no datastore.
func Alone(t *testing.T, dir string, clusterID uint64) forming.Member {
	t.Helper()
	stateDir := filepath.Join(dir, "server", "box")
	id, err := identity.Make(stateDir)
	checktest.NoError(t, err)
	token, err := sitetoken.Generate("shop", 3, time.Time{})
	checktest.NoError(t, err)
	checktest.NoError(t, os.WriteFile(layout.New(dir).SiteToken, []byte(token.Full()), 0o600))
	member := forming.Member{Box: id.Fingerprint(), Name: "n1"}
	record, err := json.Marshal(forming.Record{Box: member.Box, Round: 1, Vote: forming.Committed, Lived: true, Proposal: &forming.Proposal{ID: clusterID, Members: []forming.Member{member}}})
	checktest.NoError(t, err)
	checktest.NoError(t, os.WriteFile(filepath.Join(stateDir, "forming.json"), record, 0o600))
	return member
}
