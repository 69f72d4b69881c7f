package fleet_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// numberStore keeps numbers in the database of a chart. Each call connects anew, through a node's address.
type numberStore interface {
	create(ctx context.Context, node netip.Addr) error
	add(ctx context.Context, node netip.Addr, number int64) error
	list(ctx context.Context, node netip.Addr) (map[int64]bool, error)
}

// sqlNumbers opens a database.
type sqlNumbers func(node netip.Addr) (*sql.DB, error)

func postgresNumbers(password string) sqlNumbers {
	return func(node netip.Addr) (*sql.DB, error) {
		config, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=5432 user=postgres password=%s sslmode=disable", node, password))
		if err != nil {
			return nil, err
		}
		return stdlib.OpenDB(*config), nil
	}
}

func mariadbNumbers(password string) sqlNumbers {
	return func(node netip.Addr) (*sql.DB, error) {
		config := mysql.NewConfig()
		config.Net, config.Addr, config.Logger = "tcp", netip.AddrPortFrom(node, 3306).String(), &mysql.NopLogger{}
		config.User, config.Passwd, config.DBName = "root", password, "shop"
		connector, err := mysql.NewConnector(config)
		if err != nil {
			return nil, err
		}
		return sql.OpenDB(connector), nil
	}
}

func (open sqlNumbers) exec(ctx context.Context, node netip.Addr, statement string) error {
	db, err := open(node)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // the statement's answer alone counts
	_, err = db.ExecContext(ctx, statement)
	return err
}

func (open sqlNumbers) create(ctx context.Context, node netip.Addr) error {
	return open.exec(ctx, node, "CREATE TABLE IF NOT EXISTS sales (number bigint PRIMARY KEY)")
}

func (open sqlNumbers) add(ctx context.Context, node netip.Addr, number int64) error {
	return open.exec(ctx, node, fmt.Sprintf("INSERT INTO sales VALUES (%d)", number))
}

func (open sqlNumbers) list(ctx context.Context, node netip.Addr) (map[int64]bool, error) {
	db, err := open(node)
	if err != nil {
		return nil, err
	}
	defer func() { _ = db.Close() }() // only read
	rows, err := db.QueryContext(ctx, "SELECT number FROM sales")
	if err != nil {
		return nil, err
	}
	found := map[int64]bool{}
	for rows.Next() {
		var number int64
		if err := rows.Scan(&number); err != nil {
			return nil, errors.Join(err, rows.Close())
		}
		found[number] = true
	}
	return found, rows.Err()
}

// redisNumbers appends to one string, so that every answer is a line or two.
type redisNumbers struct{}

func (redisNumbers) call(ctx context.Context, node netip.Addr, command string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(node, 6379).String())
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := fmt.Fprintf(conn, "%s\r\n", command); err != nil {
		return "", err
	}
	answer := bufio.NewReader(conn)
	line, err := answer.ReadString('\n')
	switch {
	case err != nil:
		return "", err
	case line[0] == '-':
		return "", errors.New(strings.TrimSpace(line))
	case line[0] == '$' && line[1] != '-':
		return answer.ReadString('\n')
	}
	return "", nil
}

func (r redisNumbers) create(ctx context.Context, node netip.Addr) error {
	_, err := r.call(ctx, node, "PING")
	return err
}

func (r redisNumbers) add(ctx context.Context, node netip.Addr, number int64) error {
	_, err := r.call(ctx, node, fmt.Sprintf(`APPEND sales "%d "`, number))
	return err
}

func (r redisNumbers) list(ctx context.Context, node netip.Addr) (map[int64]bool, error) {
	text, err := r.call(ctx, node, "GET sales")
	found := map[int64]bool{}
	for field := range strings.FieldsSeq(text) {
		number, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return nil, err
		}
		found[number] = true
	}
	return found, err
}
