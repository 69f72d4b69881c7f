// Package sitestest gives tests a site database with the rows that a release stored.
package sitestest

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Rows is a site database with rows that a release stored. It is closed when the test ends.
type Rows struct {
	*sites.Store
	t testing.TB
}

// Open opens the sites.db at a path.
func Open(t testing.TB, path string) Rows {
	t.Helper()
	store, err := sites.Open(t.Context(), sites.Config{Path: path})
	checktest.NoError(t, err)
	t.Cleanup(func() { checktest.NoError(t, store.Close()) })
	return Rows{store, t}
}

// InBackup opens the database of the hub backup in a fixture.
func InBackup(t testing.TB, fixture string) Rows {
	t.Helper()
	return Open(t, releasedtest.Open(t, fixture).SiteDatabase())
}

// Recorded returns a new database with the rows in a fixture of recorder.SiteDatabase.
func Recorded(t testing.TB, fixture string) Rows {
	t.Helper()
	rows := Open(t, filepath.Join(t.TempDir(), "sites.db"))
	for line := range bytes.Lines(releasedtest.Read(t, fixture)) {
		var row struct {
			Kind sites.Kind
			Name string
			Body json.RawMessage
		}
		checktest.NoError(t, json.Unmarshal(line, &row))
		checktest.NoError(t, rows.AppendObjects(t.Context(), row.Kind, []sites.LogEntry{{Name: row.Name, Body: row.Body}}))
	}
	return rows
}

// Whole fails the test unless what was read has all that a row holds; see releasedtest.Whole.
func (r Rows) Whole(kind sites.Kind, name string, read any) {
	r.t.Helper()
	body, err := r.Object(r.t.Context(), kind, name)
	if err != nil {
		r.t.Fatalf("row %s of kind %s: %v", name, kind, err)
	}
	releasedtest.Whole(r.t, body, read)
}
