package ha

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderReplicas(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/replicas.jsonl")})
	recorder.Must(t, err)
	for kind, name := range map[sites.Kind]string{kindPeer: "ID", kindLead: "leader"} {
		recorder.Must(t, rows.ChangeObject(t.Context(), kind, name, func([]byte) ([]byte, error) { return json.Marshal(recorder.Fill(peer{})) }))
	}
}
