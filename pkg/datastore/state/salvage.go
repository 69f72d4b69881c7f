package state

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// DamagedName is what salvage keeps of the file that it has replaced. Only the latest is kept.
const DamagedName = fileName + ".damaged"

// salvage puts a sound file in the place of one that is ErrSalvageable: to go on writing to a damaged structure could cost more. lost says what could not be
// read; nil if nothing is missing. A crash leaves the damaged file or the new one.
func salvage(ctx context.Context, dir string, point func(label string)) (lost, err error) {
	path := filepath.Join(dir, fileName)
	if lost, err = copyReadable(ctx, path, path+newSuffix); err != nil {
		return nil, errors.Join(fmt.Errorf("save what can be read of %s: %w", path, err), removeDatabase(path+newSuffix))
	}
	aside := filepath.Join(dir, DamagedName)
	if err := os.Remove(aside); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if err := os.Link(path, aside); err != nil {
		return nil, err
	}
	if err := os.Rename(path+newSuffix, filepath.Join(dir, installName)); err != nil {
		return nil, err
	}
	if err := atomicfile.SyncDir(dir); err != nil {
		return nil, err
	}
	return lost, finishInstall(dir, point)
}

// copyReadable makes a new file with all rows of a damaged one. A value that cannot be read is empty in it: it does not match the sum of its row then, so
// whoever asks for it gets an error.
func copyReadable(ctx context.Context, path, to string) (lost, err error) {
	from, err := openFiles(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	dir := filepath.Dir(to)
	err = from.roomFor(ctx, dir)
	if errors.Is(err, unix.ENOSPC) && os.Remove(filepath.Join(dir, DamagedName)) == nil { // that of an earlier time: this one would take its place anyhow
		err = from.roomFor(ctx, dir)
	}
	if err != nil {
		return nil, err
	}
	d, _, err := load(ctx, from.writer)
	if err != nil {
		return nil, err
	}
	var bad badValues
	err = makeFile(ctx, to, d, func(out *conn) error {
		return readRows(ctx, from.writer, func(row []driver.Value) error {
			bad.look(row)
			return out.exec(ctx, "INSERT INTO log VALUES(?, ?, ?, ?, ?, ?, ?, ?)", append(row[:7:7], notNil(blob(row[7])))...)
		})
	})
	if err == nil {
		err = checkRows(ctx, to)
	}
	return bad.damage(), err
}

// badValues counts the values that do not match the sums of their rows, and remembers whose they are.
type badValues struct {
	sum   int64 // of all rows, as in meta.logSum
	count int
	keys  []string // the first ones
}

// look takes a row of readRows.
func (b *badValues) look(row []driver.Value) {
	const most = 10 // people read them
	v := version{id: integer(row[0]), create: integer(row[2]), number: integer(row[3]), lease: integer(row[4])}
	b.sum += integer(row[6])
	if rowSum(text(row[1]), v, blob(row[7])) == integer(row[6]) {
		return
	}
	b.count++
	if key := strconv.Quote(string(blob(row[1]))); len(b.keys) <= most && !slices.Contains(b.keys, key) {
		if len(b.keys) == most {
			key = "others"
		}
		b.keys = append(b.keys, key)
	}
}

// damage is nil if all values are right.
func (b *badValues) damage() error {
	if b.count == 0 {
		return nil
	}
	return damaged("%d of its values can not be read any more, those of %s", b.count, strings.Join(b.keys, ", "))
}

// checkValues reads all values of a file, which others may write meanwhile, and looks whether rows are missing. Errors: ErrDamaged, which names the keys of values
// that are wrong.
func checkValues(ctx context.Context, c *conn) error {
	if err := c.exec(ctx, "BEGIN"); err != nil { // the sum and the rows of one moment
		return asDamage(err)
	}
	var bad badValues
	m, err := readMeta(ctx, c)
	if err == nil {
		err = readRows(ctx, c, func(row []driver.Value) error {
			bad.look(row)
			return ctx.Err() // SQLite's driver looks at it before the first row only
		})
	}
	if err = cmp.Or(asDamage(err), bad.damage()); err == nil && bad.sum != m.logSum {
		err = errRowsMissing()
	}
	return cmp.Or(err, c.exec(ctx, "COMMIT"))
}

// readRows calls each with every row of the log of a file that may be damaged, in order; a value that cannot be read is nil. It goes from row to row, as the loading did that
// has found them all. To look for one by its ID would be to trust keys in the table's inner pages, which have no sums: a wrong one hides rows.
func readRows(ctx context.Context, c *conn, each func(row []driver.Value) error) error {
	const columns, after = "SELECT id, key, create_rev, version, lease, flags, sum, ", " FROM log WHERE +id > ? ORDER BY id" // with the plus SQLite does not look for the ID
	var last int64
	var failed error
	next := func(row []driver.Value) error {
		last = integer(row[0])
		failed = each(row)
		return failed
	}
	for {
		err := c.query(ctx, columns+"value"+after, next, last)
		if failed != nil || !isDamage(err) {
			return err
		}
		// It has stopped at a row whose value cannot be read, and goes on behind it.
		stopped := last
		if err := c.query(ctx, columns+"NULL"+after+" LIMIT 1", next, last); err != nil {
			return err
		}
		if last == stopped {
			return err
		}
	}
}

// checkRows proves that a file that nobody writes is sound and has all rows that it should have. It does not look at values.
func checkRows(ctx context.Context, path string) error {
	c, err := readOnly(path)
	if err != nil {
		return err
	}
	if err = quickCheck(ctx, c); err == nil {
		_, _, err = load(ctx, c)
	}
	return errors.Join(err, c.close())
}
