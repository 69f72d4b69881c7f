package sessions

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRecording(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/recording/rows.jsonl")})
	recorder.Must(t, err)
	key := filepath.Join(t.TempDir(), "secrets.key")
	keys, err := secrets.LoadKeyring(key)
	recorder.Must(t, err)
	recorder.SaveFile(t, "hub/recording/secrets.key", key)
	shell := recorder.Fill(session.Transcript{Recording: session.Recording{ID: idAt(recorder.Time) + "-4bba4740", User: "ann", Site: "store-1"}})
	info, err := codec{keys}.encodeInfo(shell.Recording)
	recorder.Must(t, err)
	chunk, err := codec{keys}.encodeChunk(chunkName(shell.ID, 0), shell.Events)
	recorder.Must(t, err)
	recorder.Must(t, rows.AppendObjects(t.Context(), kindRecording, []sites.LogEntry{{Name: shell.ID, Body: info}}))
	recorder.Must(t, rows.AppendObjects(t.Context(), kindEvents, []sites.LogEntry{{Name: chunkName(shell.ID, 0), Body: chunk}}))
	recorder.Must(t, rows.AppendObjects(t.Context(), sites.KindNote, []sites.LogEntry{{Name: vacuumNote, Body: []byte("{}")}}))
	transcript, err := json.Marshal(shell)
	recorder.Must(t, err)
	recorder.Save(t, "hub/recording/transcript.json", transcript)
}
