package gateway

import (
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderEnrolment(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/enrolment.jsonl")})
	recorder.Must(t, err)
	ctx, store := t.Context(), enrolStore{rows}
	key, err := age.GenerateX25519Identity()
	recorder.Must(t, err)
	machine := &spare.Record{Recipient: key.Recipient().String()}
	machine.Grant, err = spare.Grant{Site: "store-1", Node: "n2", Token: "token", Flags: map[string]string{"node-ip": "192.0.2.1"}}.Seal(machine.Recipient)
	recorder.Must(t, err)
	recorder.Save(t, "hub/spare.key", []byte(key.String()))
	recorder.Must(t, store.PutToken(ctx, recorder.Fill(enrol.Token{})))
	recorder.Must(t, store.ChangeSite(ctx, "store-1", func(s *enrol.Site) error {
		*s = recorder.Fill(*s)
		return nil
	}))
	recorder.Must(t, store.ChangeWaiting(ctx, "ID", func(w *enrol.Waiting) error {
		*w = recorder.Fill(enrol.Waiting{Spare: machine})
		return nil
	}))
}

func TestRecorderRetired(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/retired-nodes.jsonl")})
	recorder.Must(t, err)
	g := &Gateway{cfg: Config{Sites: rows, Audit: func(string, string, ...any) {}}}
	recorder.Must(t, g.auditRetired(t.Context(), "store-1", []wire.RetiredNode{{UID: "audited"}}))
}
