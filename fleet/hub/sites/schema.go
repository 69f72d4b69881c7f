package sites

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// The tables of version 1. %TEXT% sorts by bytes, as Go does; %BLOB%, %ID% and %ROWS% are what the two databases call differently.
//
// A pair of site and app (site_apps) is the row of which there are most; it holds nothing that is the same for many. What sites are to run
// is a vector of apps that many share, and their own variables.
var tables = []string{
	`CREATE TABLE counters (name %TEXT% PRIMARY KEY, value BIGINT NOT NULL)`,
	`INSERT INTO counters (name, value) VALUES ('version', 1), ('release', 0)`,

	`CREATE TABLE sites (
		id %ID%,
		name %TEXT% NOT NULL UNIQUE,
		version BIGINT NOT NULL,
		meta TEXT NOT NULL,
		spec TEXT NOT NULL,
		status TEXT NOT NULL)`,
	`CREATE INDEX sites_version ON sites (version)`,
	`CREATE TABLE site_labels (k %TEXT% NOT NULL, v %TEXT% NOT NULL, name %TEXT% NOT NULL, PRIMARY KEY (k, v, name)) %ROWS%`,
	`CREATE INDEX site_labels_name ON site_labels (name)`,
	`CREATE TABLE gone_sites (name %TEXT% PRIMARY KEY, version BIGINT NOT NULL, object TEXT NOT NULL)`,
	`CREATE INDEX gone_sites_version ON gone_sites (version)`,

	`CREATE TABLE vectors (digest %BLOB% PRIMARY KEY, apps TEXT NOT NULL)`,
	`CREATE TABLE site_desired (
		site BIGINT PRIMARY KEY,
		generation BIGINT NOT NULL,
		release %TEXT% NOT NULL,
		source_commit TEXT NOT NULL,
		vector %BLOB% NOT NULL,
		variables TEXT NOT NULL,
		issued BIGINT NOT NULL)`,
	`CREATE TABLE site_apps (
		site BIGINT NOT NULL,
		app %TEXT% NOT NULL,
		bundle %BLOB%,
		wanted %BLOB%,
		state SMALLINT NOT NULL,
		objects INTEGER NOT NULL,
		since BIGINT NOT NULL,
		note TEXT NOT NULL,
		PRIMARY KEY (site, app)) %ROWS%`,

	`CREATE TABLE objects (kind %TEXT% NOT NULL, name %TEXT% NOT NULL, body TEXT NOT NULL, PRIMARY KEY (kind, name)) %ROWS%`,

	`CREATE TABLE user_tokens (id %TEXT% PRIMARY KEY, hash %BLOB% NOT NULL, name TEXT NOT NULL, groups_json TEXT NOT NULL, note TEXT NOT NULL, created BIGINT NOT NULL, expires BIGINT NOT NULL)`,
}

// changes bring the tables of one version to the next: the first those of 1 to 2.
var changes = [][]string{
	// Which apps of a site are at another release than the site itself: JSON, by app; empty when none is.
	{`ALTER TABLE site_desired ADD COLUMN apart TEXT NOT NULL DEFAULT ''`},
	// When rollouts brought a site something new: JSON, by rollout, in seconds; empty when none has.
	{`ALTER TABLE site_desired ADD COLUMN given TEXT NOT NULL DEFAULT ''`},
	// When a site may activate its assignment, and why an app waits: JSON, empty without windows. Secrets as sealed for a
	// site. Replicas of version 3 can go on writing until they are restarted.
	{
		`ALTER TABLE site_desired ADD COLUMN terms TEXT NOT NULL DEFAULT ''`,
		`ALTER TABLE site_apps ADD COLUMN wait TEXT NOT NULL DEFAULT ''`,
		`CREATE TABLE site_secrets (site BIGINT NOT NULL, k %BLOB% NOT NULL, sealed %BLOB% NOT NULL, PRIMARY KEY (site, k)) %ROWS%`,
	},
}

// schemaVersion is written into the database; a higher one is a newer atoll's.
const schemaVersion = 4

// ownersVersion has the same tables. It marks a database whose rollouts a hub before 0.5 would misread.
const ownersVersion = 5

// RefuseOlderHubs keeps hubs before 0.5 from opening the database.
func (s *Store) RefuseOlderHubs(ctx context.Context) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		_, err := t.exec(ctx, `INSERT INTO atoll_schema (version) VALUES (?) ON CONFLICT (version) DO NOTHING`, ownersVersion)
		return err
	})
}

// ensureTable runs a CREATE TABLE IF NOT EXISTS. PostgreSQL fails all but one of several that run at the same time, as
// they do when new replicas start together, so a lock puts them in order.
func (d *database) ensureTable(ctx context.Context, statement string) error {
	if d.postgres != "" {
		// Statements that are sent together share a transaction. Locks with two keys are distinct from those of leases.
		statement = `SELECT pg_advisory_xact_lock(hashtext('atoll'), hashtext('create table')); ` + statement
	}
	_, err := d.write.ExecContext(ctx, statement)
	return err
}

func (d *database) migrate(ctx context.Context) error {
	if err := d.ensureTable(ctx, `CREATE TABLE IF NOT EXISTS atoll_schema (version BIGINT PRIMARY KEY)`); err != nil {
		return err
	}
	raw, err := d.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer raw.Rollback() //nolint:errcheck // after a commit it does nothing
	if d.postgres != "" {
		if _, err := raw.ExecContext(ctx, `LOCK TABLE atoll_schema IN EXCLUSIVE MODE`); err != nil {
			return err
		}
	}
	var have int64
	if err := raw.QueryRowContext(ctx, `SELECT coalesce(max(version), 0) FROM atoll_schema`).Scan(&have); err != nil {
		return err
	}
	switch {
	case have == schemaVersion, have == ownersVersion:
		return nil
	case have > schemaVersion:
		return remedy.Wrap(fmt.Errorf("its tables have version %d, this atoll knows %d", have, ownersVersion),
			"start the newer atoll that ran here last; the way back to this one is the backup from before the upgrade")
	}
	todo := slices.Concat(append([][]string{tables}, changes...)...)
	if have > 0 {
		todo = slices.Concat(changes[have-1:]...)
	}
	words := strings.NewReplacer("%TEXT%", "TEXT", "%BLOB%", "BLOB", "%ID%", "INTEGER PRIMARY KEY AUTOINCREMENT", "%ROWS%", "WITHOUT ROWID")
	if d.postgres != "" {
		words = strings.NewReplacer("%TEXT%", `TEXT COLLATE "C"`, "%BLOB%", "BYTEA", "%ID%", "BIGSERIAL PRIMARY KEY", "%ROWS%", "")
	}
	for _, table := range todo {
		if _, err := raw.ExecContext(ctx, words.Replace(table)); err != nil {
			return fmt.Errorf("%s: %w", strings.Fields(table)[2], err)
		}
	}
	if _, err := raw.ExecContext(ctx, fmt.Sprintf(`INSERT INTO atoll_schema (version) VALUES (%d)`, schemaVersion)); err != nil {
		return err
	}
	return raw.Commit()
}

// Tables returns the tables that a running store writes to on Postgres.
func Tables() []string {
	names := []string{"shared_files", "site_events"}
	for _, statement := range slices.Concat(tables, slices.Concat(changes...)) {
		if rest, ok := strings.CutPrefix(statement, "CREATE TABLE "); ok {
			names = append(names, strings.Fields(rest)[0])
		}
	}
	return names
}
