package survivor_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/versioned"
)

func at(minute int) time.Time {
	if minute == 0 {
		return time.Time{}
	}
	return time.Date(2026, 3, 1, 8, minute, 0, 0, time.UTC)
}

func TestUntilWhenACopyWasCurrent(t *testing.T) {
	type seen struct {
		quorum int // 0 is without one
		own    survivor.Copy
	}
	current := survivor.Copy{Volume: "pv", Claim: "shop/db", Current: true}
	dropped, nameless := survivor.Copy{Volume: "pv", Claim: "shop/db"}, survivor.Copy{Volume: "pv"}
	syncing := survivor.Copy{Volume: "pv", Claim: "shop/db", Unusable: true}
	for name, row := range map[string]struct {
		seen      []seen
		db, other int
		says      string
	}{
		"never observed":                 {nil, 0, 0, "has no record of when"},
		"current when the quorum ends":   {[]seen{{1, current}, {2, current}, {0, current}}, 2, 2, "until at least 2026-03-01T08:02:00Z"},
		"dropped while in the quorum":    {[]seen{{1, current}, {2, dropped}, {9, dropped}}, 1, 9, "shop/db fell behind earlier: writes after 2026-03-01T08:01:00Z"},
		"back from a long time off":      {[]seen{{1, current}, {50, dropped}}, 1, 50, "writes after 2026-03-01T08:01:00Z"},
		"half synchronised":              {[]seen{{1, current}, {2, dropped}, {3, syncing}, {0, dropped}}, 0, 3, "shop/db is incomplete"},
		"current again":                  {[]seen{{1, current}, {2, syncing}, {3, current}}, 3, 3, "08:03:00Z"},
		"the claim is no longer known":   {[]seen{{1, current}, {2, dropped}, {3, nameless}}, 1, 3, "shop/db"},
		"the claim has never been known": {[]seen{{1, current}, {2, nameless}}, 1, 1, "volume pv fell behind"},
	} {
		var c survivor.Contact
		for _, s := range row.seen {
			c = c.Advance(at(s.quorum), []survivor.Copy{s.own})
		}
		if !c.Until("shop/db").Equal(at(row.db)) || !c.Until("shop/other").Equal(at(row.other)) || !c.Earliest().Equal(at(row.db)) ||
			!strings.Contains(c.Describe(), row.says) {
			t.Errorf("%s: %+v\n%s", name, c, c.Describe())
		}
	}
}

func TestFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "recovered.json")
	if r, err := survivor.Read[survivor.Recovery](path); r != nil || err != nil {
		t.Errorf("a missing file: %v, %v", r, err)
	}
	const first = `{"format":1,"at":"2026-03-01T08:09:00Z","contact":{"node":"n2","quorum":"2026-03-01T08:02:00Z",` +
		`"behind":[{"volume":"pv","claim":"shop/db","until":"2026-03-01T08:01:00Z"}]},"use":"backup","reopen":true}`
	checktest.NoError(t, os.WriteFile(path, []byte(first), 0o600))
	r, err := survivor.Read[survivor.Recovery](path)
	if err != nil || !r.Withholds("shop/db") || !r.Contact.Until("shop/db").Equal(at(1)) {
		t.Fatalf("%+v, %v", r, err)
	}
	err = survivor.Write(path, r)
	if again, _ := os.ReadFile(path); err != nil || string(again) != first {
		t.Errorf("written as %s, %v", again, err)
	}
	checktest.NoError(t, os.WriteFile(path, []byte(`{"format":2}`), 0o600))
	if _, err := survivor.Read[survivor.Recovery](path); !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("a newer format: %v", err)
	}
}

func FuzzReport(f *testing.F) {
	f.Add(`{"contact":{"behind":[{"claim":"a/b"}]},"refused":{"cause":"%d"},"recovery":{"earlier":{},"compared":true,"newer":[{"claim":"a/b"}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var report survivor.Report
		if json.Unmarshal([]byte(text), &report) != nil {
			return
		}
		if p := report.Refused; p != nil && p.Err().Error() != p.Cause {
			t.Errorf("%q becomes %q", p.Cause, p.Err())
		}
		if r := report.Recovery; r != nil && r.Open() && !r.PausesBackups() {
			t.Errorf("backups go on during a choice: %+v", r)
		}
		if len(report.Contact.Loss()) != 1+len(report.Contact.Behind) {
			t.Errorf("a copy is not mentioned: %s", report.Contact.Describe())
		}
	})
}
