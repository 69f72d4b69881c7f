package team

import (
	"fmt"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
)

// Guard returns the manifests of a team's GuardApp, as YAML. Equal teams give equal bytes.
func Guard(t *api.Team) ([]byte, error) {
	var b strings.Builder
	for _, namespace := range t.Spec.Namespaces {
		fmt.Fprintf(&b, "---\napiVersion: v1\nkind: Namespace\nmetadata:\n  name: %q\n", namespace)
	}
	return []byte(b.String()), nil
}
