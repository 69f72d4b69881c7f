package worker_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/worker"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

type job struct {
	do       string
	files    fs.FS
	started  func(pid int)
	download func(context.Context) error
}

func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] != "serve" {
		os.Exit(m.Run())
	}
	if worker.Serve(os.Stdin, os.Stdout, []any{job{}}, run) != nil {
		os.Exit(1)
	}
}

func run(given any, s *worker.Session) (any, error) {
	j := given.(job)
	s.Step(j.do)
	if j.started != nil {
		j.started(os.Getpid())
	}
	switch j.do {
	case "files":
		return nil, fstest.TestFS(j.files, "sites/7.yaml", "link")
	case "download":
		return nil, j.download(team.With(context.Background(), "till"))
	case "allocate":
		return len(strings.Repeat("a", 2<<30)), nil
	case "exit":
		os.Exit(7)
	case "steps":
		for range time.Tick(time.Millisecond) {
			s.SmallStep(j.do)
		}
	case "hang", "cancel":
		time.Sleep(time.Hour)
	}
	return "done", nil
}

func newPool(t *testing.T) *worker.Pool {
	pool := &worker.Pool{Command: []string{os.Args[0], "serve"}, Types: []any{job{}}}
	t.Cleanup(pool.Close)
	return pool
}

func limits(step, total time.Duration) worker.Limits {
	return worker.Limits{MemoryBytes: checktest.MemoryLimit(128 << 20), Step: step, Total: total}
}

func TestARunawayIsKilledAndTheNextJobRuns(t *testing.T) {
	pool, ample := newPool(t), limits(time.Minute, time.Minute)
	for do, row := range map[string]struct {
		limits worker.Limits
		want   string
	}{
		"hang":     {limits(time.Second, time.Minute), "time: more than 1s"},
		"steps":    {limits(time.Minute, time.Second), "time: more than 1s in all"},
		"allocate": {ample, "needs too much memory"},
		"exit":     {ample, "exit status 7"},
		"cancel":   {ample, "context canceled"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		directory := "/proc"
		_, err := pool.Run(ctx, job{do: do, started: func(pid int) {
			directory = fmt.Sprint("/proc/", pid)
			if do == "cancel" {
				cancel()
			}
		}}, row.limits)
		cancel()
		if exceeded, ok := errors.AsType[*worker.Exceeded](err); !strings.Contains(fmt.Sprint(err), row.want) || (ok && exceeded.Step != do) {
			t.Errorf("%s: %#v", do, err)
		}
		if _, err := os.Stat(directory); err == nil {
			t.Errorf("%s: the process is still there", do)
		}
		if result, err := pool.Run(t.Context(), job{}, ample); result != "done" {
			t.Errorf("after %s: %v", do, err)
		}
	}
}

func TestASlowDownloadKeepsItsTeamAndItsError(t *testing.T) {
	_, err := newPool(t).Run(t.Context(), job{do: "download", download: func(ctx context.Context) error {
		time.Sleep(1500 * time.Millisecond)
		return remedy.Wrap(fs.ErrNotExist, "ask %s", team.From(ctx))
	}}, limits(time.Second, time.Second))
	if !errors.Is(err, fs.ErrNotExist) || remedy.Of(err) != "ask till" {
		t.Errorf("%v; try: %s", err, remedy.Of(err))
	}
}

func TestTheParentsFilesAreAFileSystem(t *testing.T) {
	files := fstest.MapFS{"link": {Mode: fs.ModeSymlink, Data: []byte("sites/1.yaml")}}
	for i := range 200 {
		files[fmt.Sprintf("sites/%d.yaml", i)] = &fstest.MapFile{Data: fmt.Append(nil, i)}
	}
	_, err := newPool(t).Run(t.Context(), job{do: "files", files: files}, limits(time.Minute, time.Minute))
	checktest.NoError(t, err)
}
