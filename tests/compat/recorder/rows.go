package recorder

import (
	"database/sql"
	"path/filepath"
	"testing"
)

// SiteDatabase returns the path for a hub's sites.db. When the recorder ends, the rows of its table "objects" become the
// fixture with that name, one JSON object on each line.
func SiteDatabase(t testing.TB, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sites.db")
	t.Cleanup(func() {
		db, err := sql.Open("sqlite", path) // the release's package sites has registered the driver
		Must(t, err)
		defer func() { Must(t, db.Close()) }()
		var lines string
		Must(t, db.QueryRow(`SELECT group_concat(json_object('kind', kind, 'name', name, 'body', json(body)), char(10)) FROM objects`).Scan(&lines))
		Save(t, name, []byte(lines+"\n"))
	})
	return path
}
