package database

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// Engine is one of the databases of an App.
type Engine string

// SQLite runs in both of its common modes, since the rollback journal also creates and deletes a file for each commit.
const (
	Postgres      Engine = "PostgreSQL"
	SQLiteWAL     Engine = "SQLite (WAL)"
	SQLiteJournal Engine = "SQLite (rollback journal)"
)

// Engines lists all engines.
func Engines() []Engine { return []Engine{Postgres, SQLiteWAL, SQLiteJournal} }

// DialFunc opens a connection from the place where the client is.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Session is a connection to a database. After an error it must be closed.
type Session interface {
	// Query runs statements and returns their rows, with "|" between columns.
	Query(ctx context.Context, sql string) ([]string, error)
	Close()
}

// dialTimeout is short because a dead node, and a live one that still forwards to it, do not answer.
const dialTimeout = 700 * time.Millisecond

// Connect opens a session through a node's NodePort.
func (a App) Connect(ctx context.Context, engine Engine, dial DialFunc, node netip.Addr) (Session, error) {
	port := a.Port
	if engine != Postgres {
		port++
	}
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := dial(dialing, "tcp", netip.AddrPortFrom(node, port).String())
	if err != nil {
		return nil, err
	}
	var session Session
	if engine == Postgres {
		session, err = openPostgres(ctx, conn)
	} else {
		session, err = openSQLite(ctx, conn, engine)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return session, nil
}

type postgresSession struct{ conn *pgconn.PgConn }

func openPostgres(ctx context.Context, conn net.Conn) (Session, error) {
	config, err := pgconn.ParseConfig("host=127.0.0.1 user=postgres dbname=postgres sslmode=disable")
	if err != nil {
		return nil, err
	}
	// pgconn dials again to cancel a query. That must reach nothing.
	unused := make(chan net.Conn, 1)
	unused <- conn
	close(unused)
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		if conn, ok := <-unused; ok {
			return conn, nil
		}
		return nil, net.ErrClosed
	}
	pg, err := pgconn.ConnectConfig(ctx, config)
	return postgresSession{pg}, err
}

func (s postgresSession) Query(ctx context.Context, sql string) (rows []string, err error) {
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, string(bytes.Join(row, []byte("|"))))
		}
	}
	return rows, err
}

func (s postgresSession) Close() { _ = s.conn.Conn().Close() }

// sqliteShell talks to a sqlite3 shell, which prints an error and exits when a statement fails.
type sqliteShell struct {
	conn  net.Conn
	lines *bufio.Scanner
}

func openSQLite(ctx context.Context, conn net.Conn, engine Engine) (Session, error) {
	// With a rollback journal, only EXTRA makes the journal's deletion, which is the commit, durable.
	file, pragmas := "journal.db", "PRAGMA synchronous = EXTRA;"
	if engine == SQLiteWAL {
		file, pragmas = "wal.db", "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
	}
	s := sqliteShell{conn, bufio.NewScanner(conn)}
	rows, err := s.Query(ctx, ".open /data/"+file+"\n.timeout 10000\n"+pragmas)
	// The shell falls back to a database in memory when it cannot open the file.
	if err == nil && len(rows) > 0 && rows[0] != "wal" {
		err = fmt.Errorf("open %s: %q", file, rows)
	}
	return s, err
}

func (s sqliteShell) Query(ctx context.Context, sql string) (rows []string, err error) {
	const end = "end-of-rows"
	defer context.AfterFunc(ctx, s.Close)()
	if _, err := fmt.Fprintf(s.conn, "%s\n.print %s\n", sql, end); err != nil {
		return nil, err
	}
	for s.lines.Scan() {
		if s.lines.Text() == end {
			return rows, nil
		}
		rows = append(rows, s.lines.Text())
	}
	return nil, errors.Join(fmt.Errorf("sqlite3 ended after %q", rows), ctx.Err(), s.lines.Err())
}

func (s sqliteShell) Close() { _ = s.conn.Close() }
