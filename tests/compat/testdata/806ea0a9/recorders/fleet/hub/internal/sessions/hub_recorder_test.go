package sessions

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/contract/session"
	keep "github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRecording(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: keep.SiteDatabase(t, "hub/recording/rows.jsonl")})
	keep.Must(t, err)
	key := filepath.Join(t.TempDir(), "secrets.key")
	keys, err := secrets.LoadKeyring(key)
	keep.Must(t, err)
	keep.SaveFile(t, "hub/recording/secrets.key", key)
	shell := keep.Fill(session.Transcript{Recording: session.Recording{ID: idAt(keep.Time) + "4bba4740", User: "ann", Site: "store-1"}})
	info, err := codec{keys}.encodeInfo(shell.Recording)
	keep.Must(t, err)
	chunk, err := codec{keys}.encodeChunk(chunkName(shell.ID, 0), shell.Events)
	keep.Must(t, err)
	keep.Must(t, rows.AppendObjects(t.Context(), kindRecording, []sites.LogEntry{{Name: shell.ID, Body: info}}))
	keep.Must(t, rows.AppendObjects(t.Context(), kindEvents, []sites.LogEntry{{Name: chunkName(shell.ID, 0), Body: chunk}}))
	keep.Must(t, rows.AppendObjects(t.Context(), sites.KindNote, []sites.LogEntry{{Name: vacuumNote, Body: []byte("{}")}}))
	transcript, err := json.Marshal(shell)
	keep.Must(t, err)
	keep.Save(t, "hub/recording/transcript.json", transcript)
}
