package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// database is one way to reach PostgreSQL, and the table of the sales that go that way.
type database struct {
	table, column string
	// connect returns a connection, and the function that ends its use.
	connect func(context.Context) (*pgconn.PgConn, func(), error)
	// repeats says that a statement is sent again if its connection breaks, also during the login. A refusal is final.
	repeats bool
}

func dataSource() string {
	return "user=postgres sslmode=disable host=" + cmp.Or(os.Getenv("PGHOST"), "db")
}

// reconnecting opens a connection for each statement, and waits for that up to a limit.
func reconnecting(limit time.Duration) database {
	source := fmt.Sprintf("%s connect_timeout=%.0f", dataSource(), limit.Seconds())
	connect := func(ctx context.Context) (*pgconn.PgConn, func(), error) {
		conn, err := pgconn.Connect(ctx, source)
		return conn, func() { _ = conn.Close(ctx) }, err
	}
	return database{table: "sales", column: cmp.Or(os.Getenv("TILL_COLUMN"), "n"), connect: connect}
}

// pooled uses pgx's pool with its defaults. Its sales have their own table, so that no count of the others sees them.
func pooled() (database, error) {
	pool, err := pgxpool.New(context.Background(), dataSource())
	connect := func(ctx context.Context) (*pgconn.PgConn, func(), error) {
		conn, err := pool.Acquire(ctx)
		if err != nil {
			return nil, nil, err
		}
		return conn.Conn().PgConn(), conn.Release, nil
	}
	return database{table: "pooled_sales", column: "n", connect: connect}, err
}

// query returns the first column of a statement's rows, one per line.
func (d database) query(ctx context.Context, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	conn, release, err := d.connect(ctx)
	if d.repeats && broken(err) {
		return d.query(ctx, sql)
	}
	if err != nil {
		return "", err
	}
	defer release()
	results, err := conn.Exec(ctx, sql).ReadAll()
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == "42P01" { // the database is new
		results, err = conn.Exec(ctx, "create table if not exists "+d.table+"(n bigint primary key);"+sql).ReadAll()
	}
	if err != nil && d.repeats && conn.IsClosed() {
		return d.query(ctx, sql)
	}
	if err != nil {
		return "", err
	}
	var out strings.Builder
	for _, row := range results[len(results)-1].Rows {
		out.WriteString(string(row[0]) + "\n")
	}
	return out.String(), nil
}

// broken reports whether a connection was accepted and then ended, by the kernel or by the server's shutdown.
func broken(err error) bool {
	const terminated = "57P01"
	failure, answered := errors.AsType[*pgconn.PgError](err)
	return (answered && failure.Code == terminated) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.ErrUnexpectedEOF)
}

// sell records a sale. The update makes a repeated sale a write too, which is what a trade check has to try.
func (d database) sell(ctx context.Context, n int64) error {
	const insert = "insert into %s values (%d) on conflict (%[3]s) do update set %[3]s = excluded.%[3]s"
	_, err := d.query(ctx, fmt.Sprintf(insert, d.table, n, d.column))
	return err
}

func (d database) sales(ctx context.Context) (string, error) {
	return d.query(ctx, "select "+d.column+" from "+d.table)
}
