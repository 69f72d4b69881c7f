package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// packageCost stands for starting the compiler and reading a package's imports, in bytes of source.
const packageCost = 50 << 10

// plan is what a build needs. The zero plan is not known.
type plan struct {
	packages int              // all, including those in the cache
	costs    map[string]int64 // of the packages to compile, by import path
	main     string
}

// readPlan lists a package and its imports. GOFLAGS must have the flags of the build, or all packages seem stale.
func readPlan(ctx context.Context, target string) (plan, error) {
	// Without EmbedFiles, go list leaves those files out of the cache key, and their packages and all importers seem stale.
	const fields = "-json=ImportPath,Dir,GoFiles,EmbedFiles,Stale"
	out, err := exec.CommandContext(ctx, "go", "list", "-e", "-deps", fields, target).Output()
	if err != nil {
		return plan{}, fmt.Errorf("go list %s: %w", target, err)
	}
	p := plan{costs: map[string]int64{}}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var listed struct {
			ImportPath, Dir string
			GoFiles         []string
			Stale           bool
		}
		err := decoder.Decode(&listed)
		if err != nil {
			return plan{}, fmt.Errorf("go list %s: %w", target, err)
		}
		p.packages++
		p.main = listed.ImportPath // the target comes last
		if listed.Stale {
			p.costs[listed.ImportPath] = packageCost + sourceBytes(listed.Dir, listed.GoFiles)
		}
	}
	return p, nil
}

func sourceBytes(dir string, files []string) (sum int64) {
	for _, file := range files {
		info, err := os.Stat(filepath.Join(dir, file))
		if err == nil { // the compiler reports a missing file
			sum += info.Size()
		}
	}
	return sum
}

// tracker compares a build with its plan. Go names a package when it starts to compile it, so the count of packages
// done is ahead by at most the number of cores.
type tracker struct {
	plan    plan
	started map[string]time.Time
	modules int // whose download has started
}

// estimateAfter is how long a build must have compiled before its speed says anything.
const estimateAfter = 20 * time.Second

func (t tracker) line(now time.Time) string {
	_, linking := t.started[t.plan.main]
	switch {
	case linking:
		return fmt.Sprintf("%d of %[1]d packages, linking", t.plan.packages)
	case len(t.started) == 0 && t.modules > 0:
		return fmt.Sprintf("modules downloaded: %d", t.modules)
	case t.plan.packages == 0 && len(t.started) == 0:
		return "loading the packages"
	case t.plan.packages == 0:
		return fmt.Sprintf("packages compiled: %d", len(t.started))
	}
	var costDone, costLeft int64
	done, first := t.plan.packages, now
	for name, cost := range t.plan.costs {
		at, started := t.started[name]
		if !started {
			done--
			costLeft += cost
			continue
		}
		costDone += cost
		if at.Before(first) {
			first = at
		}
	}
	line := fmt.Sprintf("%d of %d packages", done, t.plan.packages)
	spent := now.Sub(first)
	if spent < estimateAfter {
		return line
	}
	return line + ", " + timeLeft(time.Duration(float64(spent)*float64(costLeft)/float64(costDone)))
}

func timeLeft(d time.Duration) string {
	if d < time.Minute {
		return "under a minute left"
	}
	return fmt.Sprintf("about %.0f min left", d.Minutes())
}
