package repository

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	packs := Content{Packs: []string{"1-a99ce0a9"}}
	b := recorder.Fill(Backup{Volumes: []Volume{{Content: packs}}, Snapshot: &packs, Attachment: &packs})
	recorder.Save(t, "site/manifest/compressed", recorder.Value(b.encode())(t))
	recorder.SaveJSON(t, "site/manifest/plain.json", b)
}
