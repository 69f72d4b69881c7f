package auditlog_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/telemetry/auditlog"
)

const (
	current = "audit.log"
	older   = "audit-2027-01-01T10-00-00.000.log"
	newer   = "audit-2027-01-01T11-00-00.000.log"
	session = `{"time":"2027-01-01T10:00:00Z","event":"session.open"}` + "\n"
	secret  = `{"stageTimestamp":"2027-01-01T10:00:00Z","objectRef":{"resource":"secrets"},`
)

// events returns lines whose time in seconds is their number.
func events(run string, numbers ...int) (lines string) {
	for _, n := range numbers {
		lines += fmt.Sprintf(`{"kind":"Event","stageTimestamp":%q,"annotations":{"audit.atoll.dev/run":%q,"audit.atoll.dev/number":"%d"}}`+"\n",
			time.Unix(int64(n), 0).UTC().Format(time.RFC3339), run, n)
	}
	return lines
}

type files map[string]string

type reader struct {
	at   auditlog.Cursor
	text strings.Builder
	gaps []auditlog.Gap
}

func (r *reader) readDir(t testing.TB, dir string) {
	for {
		chunk, err := auditlog.Read(filepath.Join(dir, current), r.at)
		if errors.Is(err, auditlog.ErrRotating) {
			continue
		}
		checktest.NoError(t, err)
		if chunk.Next == r.at {
			return
		}
		r.at = chunk.Next
		for _, line := range chunk.Lines {
			r.text.WriteString(line.Text + "\n")
		}
		if chunk.Gap != nil {
			r.gaps = append(r.gaps, *chunk.Gap)
		}
	}
}

// read reads each state of a directory to its end.
func read(t testing.TB, states ...files) *reader {
	r := &reader{}
	for _, state := range states {
		dir := t.TempDir()
		for name, text := range state {
			checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		r.readDir(t, dir)
	}
	return r
}

func TestLinesAndGaps(t *testing.T) {
	first, e3, e4, b1 := events("a", 1, 2), events("a", 3), events("a", 4), events("b", 1)
	stop := strings.Replace(e3, `"}}`, `","audit.atoll.dev/last":"true"}}`, 1)
	for name, row := range map[string]struct {
		then      files
		want, gap string
	}{
		"nothing new":           {files{current: first}, "", ""},
		"an incomplete line":    {files{current: first + e3 + e4[:20]}, e3, ""},
		"two rotations":         {files{older: first + e3, newer: e4, current: ""}, e3 + e4, ""},
		"other files":           {files{"audit-fleet.log": b1, older: first, current: first + e3}, e3, ""},
		"a clean restart":       {files{current: first + stop + b1}, stop + b1, ""},
		"lines without numbers": {files{current: first + stop + session + b1}, stop + session + b1, ""},
		"a crash":               {files{current: first + b1}, b1, "no clean stop"},
		"a torn line":           {files{current: first + e3[:30] + "\x00\x00" + b1}, b1, "damaged"},
		"a torn end of a file":  {files{older: first + e3[:30], current: e3}, e3, "damaged"},
		"an endless line":       {files{current: first + strings.Repeat("\x00", 8<<20) + e3}, e3, "damaged"},
		"a failed write":        {files{current: first + e4}, e4, "numbered events"},
		"rotated away":          {files{current: e4}, e4, "rotated away"},
		"deleted":               {files{}, "", "deleted"},
		"truncated":             {files{current: events("a", 1)}, events("a", 1), "truncated"},
	} {
		r := read(t, files{current: first}, row.then, row.then)
		if r.text.String() != first+row.want || len(r.gaps) != min(len(row.gap), 1) || !strings.Contains(fmt.Sprint(r.gaps), row.gap) {
			t.Errorf("%s: gaps %v, lines\n%s", name, r.gaps, &r.text)
		}
	}
}

func TestAGapHasItsCountAndTimes(t *testing.T) {
	gaps := read(t, files{current: events("a", 5, 6, 9, 11, 12)}).gaps
	if len(gaps) != 1 || gaps[0].Events != 3 || gaps[0].After.Unix() != 6 || gaps[0].Before.Unix() != 11 {
		t.Errorf("%+v", gaps)
	}
}

func TestValuesAreRemoved(t *testing.T) {
	for _, rest := range []string{
		`"requestObject":{"pin":"hunter2"}}`, `"responseObject":{"pin":"hunter2"}}`,
		`"responseStatus":{"code":422,"message":"hunter2","details":{"causes":[{"message":"hunter2"}]}}}`,
	} {
		got := read(t, files{current: secret + rest + "\n"}).text.String()
		if strings.Contains(got, "hunter2") || !strings.Contains(got, "secrets") {
			t.Error(got)
		}
	}
}

func TestReadingDuringRotations(t *testing.T) {
	dir, done := t.TempDir(), make(chan error, 1)
	var want strings.Builder
	go func() {
		log := &lumberjack.Logger{Filename: filepath.Join(dir, current), MaxSize: 1}
		var errs error
		for n := range 30_000 {
			want.WriteString(events("a", n+1))
			_, err := log.Write([]byte(events("a", n+1)))
			errs = errors.Join(errs, err)
		}
		done <- errors.Join(errs, log.Close())
	}()
	var r reader
	for len(done) == 0 {
		r.readDir(t, dir)
	}
	checktest.NoError(t, <-done)
	r.readDir(t, dir)
	if r.text.String() != want.String() || len(r.gaps) > 0 {
		t.Errorf("read %d of %d bytes, with the gaps %v", r.text.Len(), want.Len(), r.gaps)
	}
}

func FuzzRead(f *testing.F) {
	for _, seed := range []string{events("a", 2, 7), session, secret + `"requestObject":null}`, "null", "\x00" + session} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, middle string) {
		text := events("a", 1) + middle + "\n" + session
		r := read(t, files{current: text})
		got := slices.Collect(strings.Lines(r.text.String()))
		if got[len(got)-1] != session || (len(got) != strings.Count(text, "\n") && len(r.gaps) == 0) {
			t.Errorf("lines are lost without a gap: %q", got)
		}
	})
}
