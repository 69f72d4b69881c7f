package support

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/pkg/config"
)

// currentHub returns the hub that a diagnosis must probe. After a move the settings still name the old one. It reads the
// fleet agent's file, because a diagnosis also runs while the node does not.
func currentHub(cfg config.Config) string {
	var identity struct {
		Hub        string   `json:"hub"`
		FormerHubs []string `json:"formerHubs"`
	}
	data, err := os.ReadFile(filepath.Join(cfg.DataDir, "server", "hub", "identity.json"))
	if err == nil && json.Unmarshal(data, &identity) == nil && slices.Contains(identity.FormerHubs, strings.TrimSuffix(cfg.Hub, "/")) {
		return identity.Hub
	}
	return cfg.Hub
}
