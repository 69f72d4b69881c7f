package scaffold

import (
	"bytes"
	_ "embed"
	"fmt"

	"github.com/atollhq/atoll/internal/remedy"
)

// RenovateFile is where Renovate looks for a repository's configuration.
const RenovateFile = "renovate.json"

//go:embed renovate.json
var renovateConfig []byte

// WriteRenovate adds Renovate's configuration to the repository of a team, or of the platform for "".
func WriteRenovate(dir, team string) ([]string, error) {
	const lock = "atoll fleet lock"
	config := renovateConfig
	if team != "" {
		config = bytes.ReplaceAll(config, []byte(lock), []byte(lock+" --team "+team))
	}
	if err := CheckRepository(dir, team); err != nil {
		return nil, err
	}
	// Renovate reads only the first of these, so a new file would turn the user's own configuration off.
	for _, name := range []string{"renovate", ".github/renovate", ".gitlab/renovate", ".gitea/renovate", ".forgejo/renovate", ".renovaterc"} {
		if path := firstExisting(dir, name+".json", name+".json5", name+".jsonc", ".renovaterc"); path != "" {
			return nil, remedy.Wrap(fmt.Errorf("%s already exists", path), "rename that file, run this command again, and merge the two")
		}
	}
	return write(dir, map[string][]byte{RenovateFile: config})
}
