package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ErrDamaged means that a database has answered, and the answer is wrong. Other errors may pass.
// scripts/test looks for its text, and then does not retry the test.
var ErrDamaged = errors.New("data is lost or damaged")

// inventory lists the runs of consecutive intact sales, and then the total, in one statement and so from one snapshot.
const inventory = `SELECT 'run', min(id), max(id) FROM
(SELECT id, id - row_number() OVER (ORDER BY id) AS gap FROM sales WHERE receipt = 'receipt ' || id) AS numbered GROUP BY gap
UNION ALL SELECT 'total', sales, 0 FROM total ORDER BY 1, 2;`

// Verify checks that the database has every commit that was ever acknowledged, and no part of any other transaction.
func (c *Client) Verify(ctx context.Context) error {
	acks := c.Acks()
	rows, err := c.query(ctx, inventory)
	if err == nil {
		err = compare(acks, rows)
	}
	if err != nil {
		return fmt.Errorf("verify %s: %w", c.Engine, err)
	}
	return nil
}

func compare(acks []Ack, rows []string) error {
	type run struct{ first, last int64 }
	var runs []run
	var count, total int64
	for _, row := range rows {
		var r run
		if _, err := fmt.Sscanf(row, "run|%d|%d", &r.first, &r.last); err == nil {
			runs, count = append(runs, r), count+r.last-r.first+1
		} else if _, err := fmt.Sscanf(row, "total|%d|0", &total); err != nil {
			return fmt.Errorf("%w: unexpected row %q", ErrDamaged, row)
		}
	}
	var lost []Ack
	for _, ack := range acks {
		i, _ := slices.BinarySearchFunc(runs, ack.ID, func(r run, id int64) int { return int(r.last - id) })
		if i == len(runs) || runs[i].first > ack.ID {
			lost = append(lost, ack)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%w: %d of %d acknowledged commits are missing, from %d (acknowledged at %s) to %d", ErrDamaged,
			len(lost), len(acks), lost[0].ID, lost[0].Answered.Format(time.StampMilli), lost[len(lost)-1].ID)
	}
	if count != total {
		return fmt.Errorf("%w: there are %d sales, and their transactions counted %d", ErrDamaged, count, total)
	}
	return nil
}

// CheckIntegrity runs the database's own check of its tables and indexes.
func (c *Client) CheckIntegrity(ctx context.Context) error {
	sql := "PRAGMA integrity_check;"
	if c.Engine == Postgres {
		sql = `CREATE EXTENSION IF NOT EXISTS amcheck; SELECT msg FROM verify_heapam('sales');
SELECT 'ok' FROM bt_index_check('sales_pkey', true);`
	}
	rows, err := c.query(ctx, sql)
	if err == nil && !slices.Equal(rows, []string{"ok"}) {
		err = fmt.Errorf("%w: %s", ErrDamaged, strings.Join(rows, "; "))
	}
	if err != nil {
		return fmt.Errorf("check the integrity of %s: %w", c.Engine, err)
	}
	return nil
}
