package formation

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRecords(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/formation")
	record, err := readRecord(recordFile(f.Dir()))
	f.Must(err)
	releasedtest.Whole(t, f.Read("server/box/forming.json"), record)

	// A node has seen no other since it started.
	releasedtest.Whole(t, f.Read("server/box/boxes.json"), openDirectory(directoryFile(f.Dir())).list(), "[].seen")

	cluster, err := NewAgent(AgentConfig{DataDir: f.Dir()}, slog.Default()).load()
	f.Must(err)
	releasedtest.Whole(t, f.Read("agent/etc/cluster.json"), cluster)
}
