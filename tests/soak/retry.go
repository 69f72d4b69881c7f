package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// maxRetries is the number of failures that bad luck can explain.
	maxRetries = 3
	// damaged is the text of database.ErrDamaged.
	damaged = "data is lost or damaged"
)

// retriedDirs have the tests with real nodes, to which a machine that stood still for seconds looks like a dead node.
var retriedDirs = []string{"tests/e2e", "tests/site", "tests/fleet", "tests/dashboard"}

// errStillFailed needs no message, because the summary has printed the failures.
var errStillFailed = errors.New("tests have failed")

// retry runs failed tests once more, each alone, and returns nil only if all of them pass.
//
// failedFile is what `summary -failed` wrote. The new events are appended to eventsFile, and judged by the command
// summary. The file "retried" among the binaries gets a line for each retried test.
func (l lanes) retry(ctx context.Context, failedFile, eventsFile string, summary []string) error {
	listed, err := os.ReadFile(failedFile)
	if err != nil {
		return err
	}
	earlier, err := os.ReadFile(eventsFile)
	if err != nil {
		return err
	}
	failures := slices.Collect(strings.Lines(string(listed)))
	if len(failures) == 0 || len(failures) > maxRetries {
		return errStillFailed
	}
	for _, failure := range failures {
		pkg, test, _ := strings.Cut(strings.TrimSpace(failure), " ")
		dir := strings.TrimPrefix(pkg, modulePrefix)
		u := unit{name: path.Base(dir) + "/" + test, dir: dir, test: test}
		if !mayRetry(u, string(earlier)) {
			return errStillFailed
		}
		fmt.Fprintf(l.log, "once more, alone: %s of %s\n", test, dir)
		failed := l.runAlone(ctx, u, eventsFile, summary)
		outcome := "failed, then passed alone"
		if failed != nil {
			outcome = "failed twice"
		}
		noted := appendTo(filepath.Join(l.binaries, "retried"), fmt.Sprintf("retried: %s of %s: %s\n", test, dir, outcome))
		if noted != nil || failed != nil {
			return errors.Join(failed, noted)
		}
	}
	return nil
}

// mayRetry is false for a wrong answer to a client and for damaged data: one of those is one too many.
func mayRetry(u unit, events string) bool {
	switch u.test {
	case "", "TestHistories":
		return false
	case "TestVolumePowerCuts":
		if strings.Contains(events, damaged) {
			return false
		}
	}
	return slices.Contains(retriedDirs, u.dir)
}

func (l lanes) runAlone(ctx context.Context, u unit, eventsFile string, summary []string) error {
	events, err := l.events(ctx, u)
	if err != nil {
		return err
	}
	if err := appendTo(eventsFile, events); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, summary[0], summary[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(events), l.out, l.log
	err = cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return errStillFailed
	}
	return err
}

func appendTo(file, text string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
