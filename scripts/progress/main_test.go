package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

// scripted follows a build that compiles 100 of 150 packages in three seconds each, and links for 40 seconds.
func scripted(t *testing.T, terminal bool, planErr error) string {
	var out strings.Builder
	synctest.Test(t, func(*testing.T) {
		p := plan{packages: 150, costs: map[string]int64{}, main: "example.com/p99"}
		for i := range 100 {
			p.costs[fmt.Sprint("example.com/p", i)] = 1
		}
		if planErr != nil {
			p = plan{}
		}
		r, w := io.Pipe()
		go func() {
			defer w.Close()
			time.Sleep(time.Second / 2)
			for i := range 100 {
				checktest.Must(fmt.Fprint(w, "example.com/p", i, "\n"))
				time.Sleep(3 * time.Second)
			}
			time.Sleep(40 * time.Second)
			checktest.Must(io.WriteString(w, "# example.com/p99\nlink: no space left\n"))
		}()
		d := &display{w: &out, terminal: terminal, what: "demo", origin: time.Now()}
		follow(d, r, func() (plan, error) { return p, planErr })
	})
	return out.String()
}

func TestLog(t *testing.T) {
	out := scripted(t, false, nil)
	for _, want := range []string{
		"[  30 s] demo: packages compiled: 10\n",
		"[ 120 s] demo: 90 of 150 packages, about 3 min left\n",
		"[ 270 s] demo: 140 of 150 packages, under a minute left\n",
		"[ 330 s] demo: 150 of 150 packages, linking\n# example.com/p99\nlink: no space left\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
	if strings.ContainsAny(out, "\r\x1b") || strings.Count(out, "\n") != 13 {
		t.Errorf("not a quiet log: %q", out)
	}
}

func TestDownloadsAreCounted(t *testing.T) {
	var out strings.Builder
	synctest.Test(t, func(*testing.T) {
		r, w := io.Pipe()
		go func() {
			defer w.Close()
			checktest.Must(io.WriteString(w, strings.Repeat("go: downloading example.com/m v1.0.0\n", 300)))
			time.Sleep(40 * time.Second)
		}()
		follow(&display{w: &out, what: "demo", origin: time.Now()}, r, nil)
	})
	if want := "[  30 s] demo: modules downloaded: 300\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestTerminalKeepsOnlyMessages(t *testing.T) {
	out := scripted(t, true, nil)
	if !strings.HasSuffix(out, "linking\r\x1b[K# example.com/p99\nlink: no space left\n") || strings.Count(out, "\n") != 2 {
		t.Errorf("%q", out)
	}
}

func TestBuildOutlivesAFailedPlan(t *testing.T) {
	out := scripted(t, false, exec.ErrNotFound)
	if !strings.Contains(out, "the time left is not shown") || !strings.Contains(out, "packages compiled: 100") {
		t.Error(out)
	}
}

func TestWithGo(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		checktest.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		checktest.NoError(t, os.WriteFile(name, []byte(text), 0o644))
	}
	write("go.mod", "module example.com/m\n")
	write("cached/cached.go", "package cached\nimport _ \"embed\"\n//go:embed text\nvar Text string\n")
	write("cached/text", "text")
	write("m.go", "package m\nimport _ \"example.com/m/cached\"\nvar _ = missing\n")
	var out strings.Builder
	err := build(&display{w: &out}, []string{"."})
	if err == nil || !strings.Contains(out.String(), "undefined: missing") {
		t.Errorf("a compile error gave %v:\n%s", err, &out)
	}
	p := checktest.Must(readPlan(t.Context(), "."))
	if p.packages < 2 || len(p.costs) != 1 || p.costs[p.main] <= packageCost {
		t.Errorf("with all but one package in the cache, the plan is %+v", p)
	}
}
