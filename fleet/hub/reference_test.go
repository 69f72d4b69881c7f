package hub_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/route/apidoc"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/goldentest"
)

var updateReference = goldentest.Update

// The rows come from a running hub, so the reference has exactly the routes that a hub mounts.
func TestReferenceIsCurrent(t *testing.T) {
	groups := shared.hub.Routes().Groups()
	description, err := apidoc.OpenAPI("../..", groups)
	checktest.NoError(t, err)
	for name, want := range map[string][]byte{"http-api.md": apidoc.Markdown(groups), "openapi.json": description} {
		file := "../../docs/reference/" + name
		if *updateReference {
			checktest.NoError(t, os.WriteFile(file, want, 0o644))
		}
		got, err := os.ReadFile(file)
		checktest.NoError(t, err)
		if !bytes.Equal(got, want) {
			t.Errorf("docs/reference/%s is stale: run scripts/reference", name)
		}
	}
}
