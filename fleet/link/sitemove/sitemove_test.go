package sitemove_test

import (
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/checktest"
)

func describe(t *testing.T, b wire.Bundle, variables map[string]any, states ...wire.AppStatus) []sitemove.App {
	t.Helper()
	b.App = "till"
	data, digest, err := b.Encode()
	checktest.NoError(t, err)
	read := func(wire.Digest) ([]byte, error) { return data, nil }
	return checktest.Must(sitemove.Describe([]wire.App{{Name: "till", Bundle: digest, Variables: variables}}, states, read))
}

func TestRefusal(t *testing.T) {
	plain := describe(t, wire.Bundle{}, nil)
	job := wire.Manifest{"apiVersion": "batch/v1", "kind": "Job", "metadata": wire.Manifest{"name": "migrate"}}
	hooks := []wire.Hook{{Object: job, Events: []wire.HookEvent{wire.PreUpgrade}}}
	waits := wire.Wait{Reason: wire.WaitWindow}
	for name, row := range map[string]struct {
		have, offered []sitemove.App
		allowed       []string
		want          string
	}{
		"the same":              {have: plain, offered: plain},
		"a cached image":        {have: describe(t, wire.Bundle{Requires: 3}, nil), offered: plain},
		"an added app":          {offered: plain},
		"an allowed removal":    {have: plain, allowed: []string{"till"}},
		"a removal":             {have: plain, want: "till would be removed"},
		"a variable":            {have: describe(t, wire.Bundle{}, map[string]any{"tills": 4}), offered: plain, want: "variables differ"},
		"hooks would run again": {have: describe(t, wire.Bundle{Requires: 3, Hooks: hooks}, nil), offered: describe(t, wire.Bundle{Requires: 1, Hooks: hooks}, nil), want: "manifests"},
		"a rollback":            {have: describe(t, wire.Bundle{}, nil, wire.AppStatus{Name: "till", State: wire.StateRolledBack}), offered: plain, want: "rolled it back"},
		"a waiting removal":     {have: describe(t, wire.Bundle{}, nil, wire.AppStatus{Name: "db", Wait: waits}), offered: plain, want: "db would be removed"},
		"broken, and allowed":   {have: plain, offered: []sitemove.App{{Name: "till", Problem: "no key"}}, allowed: []string{"till"}, want: "no key"},
	} {
		err := sitemove.Refusal(sitemove.Compare(row.have, row.offered), row.allowed)
		if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%s: got %v, want %q", name, err, row.want)
		}
	}
}

func TestAnswerFitsOneRequest(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	checktest.NoError(t, err)
	keys, asked := []wire.PublicKey{wire.NamePublicKey(public)}, sitemove.Signed{Request: []byte("one")}
	envelope := checktest.Must(asked.SealAnswer(sitemove.Answer{Taken: true}, key))
	if !checktest.Must(asked.OpenAnswer(envelope, keys)).Taken {
		t.Error("the answer has changed")
	}
	if _, err := (sitemove.Signed{Request: []byte("another")}).OpenAnswer(envelope, keys); !errors.Is(err, wire.ErrSignature) {
		t.Errorf("a replayed answer: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"step":"arrive","site":"a","problem":"x\ny","assigned":{"generation":1,"apps":[{"name":"till"}]}}`))
	f.Add([]byte(`{"step":"arrive","site":"a","assigned":{"generation":9223372036854775807}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := sitemove.Decode(data)
		if err == nil && (!wire.ValidName(r.Site) || strings.Contains(r.Problem, "\n") || r.Assigned.Generation+1 < 1) {
			t.Errorf("accepted %+v", r)
		}
	})
}
