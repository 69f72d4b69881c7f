package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
)

const (
	tableFile   = "tests/soak/status.tsv"
	tableHeader = "unit\tresult\tcommit\tdate\tseconds\tseed\tskipped steps\tshortened by"
)

type result string

const (
	passed    result = "passed"
	shortened result = "shortened" // passed, but checked less than the unit declares
	skipped   result = "skipped"
	failed    result = "failed"
	broken    result = "broken" // failed twice on the same code
	flaky     result = "flaky"  // failed and passed on the same code
)

// row is a unit's latest result. The zero row is that of a unit that has never run.
type row struct {
	result      result
	commit      string
	date        time.Time
	took        time.Duration
	seed        uint32
	skips       int
	shortenedBy string // the settings that made the run check less
}

// table has the rows by the names of their units.
type table map[string]row

func readTable(file string) (table, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	rows := table{}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "unit\tresult\t") {
			continue
		}
		name, r, err := parseRow(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: not a result: %w\nTry:   delete that line", file, i+1, err)
		}
		// Git merges the table by keeping the lines of both sides.
		if other := rows[name]; r.date.After(other.date) {
			rows[name] = r.after(other)
		} else if r != other {
			rows[name] = other.after(r)
		}
	}
	return rows, nil
}

func parseRow(line string) (name string, r row, err error) {
	var date string
	var seconds uint32
	if cells := strings.Split(line, "\t"); len(cells) == 8 {
		line, r.shortenedBy = strings.Join(cells[:7], "\t"), cells[7]
	}
	if _, err := fmt.Sscanln(line, &name, &r.result, &r.commit, &date, &seconds, &r.seed, &r.skips); err != nil {
		return "", r, err
	}
	if !slices.Contains([]result{passed, shortened, skipped, failed, broken, flaky}, r.result) {
		return "", r, fmt.Errorf("unknown word %q", r.result)
	}
	r.took = time.Duration(seconds) * time.Second
	r.date, err = time.Parse(time.RFC3339, date)
	return name, r, err
}

// write drops the rows of units that no longer exist.
func (t table) write(file string, units []unit) error {
	text := []byte(tableHeader + "\n")
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if r := t[name]; slices.ContainsFunc(units, func(u unit) bool { return u.name == name }) {
			line := fmt.Sprintf("%s\t%s\t%s\t%s\t%.0f\t%d\t%d\t%s",
				name, r.result, r.commit, r.date.UTC().Format(time.RFC3339), r.took.Seconds(), r.seed, r.skips, r.shortenedBy)
			text = fmt.Appendln(text, strings.TrimSpace(line))
		}
	}
	return atomicfile.Write(file, text, 0o644)
}
