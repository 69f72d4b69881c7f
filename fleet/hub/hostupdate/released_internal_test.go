package hostupdate

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestMembersOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "993c5ade/hub/host-update.jsonl")
	var c Controller
	c.Sites = rows.Store
	checktest.NoError(t, c.load(t.Context()))
	rows.Whole(kindMembers, "ID", c.members["ID"])
}
