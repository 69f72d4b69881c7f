package formation

import (
	"log/slog"
	"os"
	"testing"

	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	rec "github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir, box := t.TempDir(), rec.Value(identity.Passing())(t).Fingerprint()
	rec.Must(t, os.MkdirAll(boxDir(dir), 0o700))
	rec.Must(t, (&Box{BoxConfig: BoxConfig{DataDir: dir}}).write(rec.Fill(forming.Record{Box: box, Vote: forming.Committed})))
	d := openDirectory(directoryFile(dir))
	d.boxes[box] = rec.Fill(Place{Box: box})
	rec.Must(t, d.save())
	rec.Must(t, NewAgent(AgentConfig{DataDir: dir}, slog.Default()).remember(rec.Fill(Cluster{})))
	rec.SaveFile(t, "site/formation", dir)
}
