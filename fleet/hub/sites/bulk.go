package sites

import "github.com/jackc/pgx/v5"

// A release runs these statements for every site. PostgreSQL spends more on a statement, with its executor and the
// trigger that checks the lease, than on a row. So a transaction sends each of them once, with an array for each column.
const (
	// On PostgreSQL a fourth argument follows, the column last_change.
	updateStatus   = `UPDATE sites SET version = ?, status = ? WHERE id = ?`
	updateStatuses = `UPDATE sites SET version = u.version, status = u.status, last_change = u.change
		FROM unnest($1::bigint[], $2::text[], $3::bigint[], $4::text[]) AS u (version, status, id, change) WHERE sites.id = u.id`

	insertDesired  = `INSERT INTO site_desired (site, ` + desiredColumns + `) `
	replaceDesired = ` ON CONFLICT (site) DO UPDATE SET generation = excluded.generation, issued = excluded.issued,
		release = excluded.release, source_commit = excluded.source_commit, vector = excluded.vector, variables = excluded.variables,
		apart = excluded.apart, given = excluded.given, terms = excluded.terms`
	upsertDesired  = insertDesired + `VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)` + replaceDesired
	upsertDesireds = insertDesired + `SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::bigint[], $4::text[], $5::text[],
		$6::bytea[], $7::text[], $8::text[], $9::text[], $10::text[])` + replaceDesired

	insertApp  = `INSERT INTO site_apps (site, ` + appColumns + `) `
	replaceApp = ` ON CONFLICT (site, app) DO UPDATE SET bundle = excluded.bundle, wanted = excluded.wanted, state = excluded.state,
		objects = excluded.objects, since = excluded.since, note = excluded.note, wait = excluded.wait`
	upsertApp  = insertApp + `VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)` + replaceApp
	upsertApps = insertApp + `SELECT * FROM unnest($1::bigint[], $2::text[], $3::bytea[], $4::bytea[], $5::bigint[], $6::bigint[],
		$7::bigint[], $8::text[], $9::text[])` + replaceApp
)

// bulkForm returns the form of a statement that takes arrays, or "".
func bulkForm(query string) string {
	switch query {
	case updateStatus:
		return updateStatuses
	case upsertDesired:
		return upsertDesireds
	case upsertApp:
		return upsertApps
	case insertEvent:
		return insertEvents
	}
	return ""
}

// batchOf returns statements for PostgreSQL. The bulk forms come last and in any order, which is safe because a
// transaction saves each site once.
func (d *database) batchOf(queued []statement) *pgx.Batch {
	var batch pgx.Batch
	rows := map[string][][]any{} // by bulk form
	for _, s := range queued {
		if bulk := bulkForm(s.query); bulk != "" {
			rows[bulk] = append(rows[bulk], s.args)
		} else {
			batch.Queue(d.q(s.query), s.args...)
		}
	}
	for bulk, rows := range rows {
		columns := make([]any, len(rows[0]))
		for i, first := range rows[0] {
			switch first.(type) {
			case int64:
				columns[i] = column[int64](rows, i)
			case string:
				columns[i] = column[string](rows, i)
			default:
				columns[i] = column[[]byte](rows, i)
			}
		}
		batch.Queue(bulk, columns...)
	}
	return &batch
}

func column[T any](rows [][]any, i int) []T {
	values := make([]T, len(rows))
	for n, row := range rows {
		values[n] = row[i].(T)
	}
	return values
}
