package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	modulePrefix = "github.com/atollhq/atoll/"
	// shortLimit ends a test that hangs in its short form.
	shortLimit = 35 * time.Minute
)

// lanes runs system tests in their short form for scripts/test, and prints their events as `go test -json` does.
// Processes with the same directory of binaries share the tests, and each process is one lane.
type lanes struct {
	executor
	log io.Writer // for progress
}

// event has the fields of `go test -json` that tell the end of a package from other events.
type event struct {
	Action, Package string
	Test            string `json:",omitempty"`
}

func (l lanes) converter() string { return filepath.Join(l.binaries, "test2json") }

// linkAll does all the compiling, which would starve the nodes of a running test.
func (l lanes) linkAll(ctx context.Context, tests []unit) error {
	for _, u := range tests {
		if err := l.link(ctx, u); err != nil {
			return fmt.Errorf("link the tests of %s: %w", u.dir, err)
		}
	}
	if err := command(ctx, os.Stderr, "go", "build", "-o", l.converter(), "cmd/test2json").Run(); err != nil {
		return fmt.Errorf("build test2json: %w", err)
	}
	return nil
}

// run runs each test that no other lane has taken. A failed test is reported in the events, and is no error.
func (l lanes) run(ctx context.Context, tests []unit) error {
	for _, u := range tests {
		err := os.Mkdir(filepath.Join(l.binaries, fileName(u.name)+".taken"), 0o755)
		if errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		events, err := l.events(ctx, u)
		if err != nil {
			return err
		}
		if err := l.print(events); err != nil {
			return err
		}
	}
	return nil
}

// events runs one test to its end. The events of a failed process always include a failure.
func (l lanes) events(ctx context.Context, u unit) (string, error) {
	var events strings.Builder
	cmd := command(ctx, os.Stderr, l.converter(), "-t", "-p", modulePrefix+u.dir, l.binary(u),
		"-test.v=test2json", "-test.timeout", shortLimit.String(), "-test.run", "^"+u.test+"$")
	cmd.Dir, cmd.Stdout = u.dir, &events
	ended := runGroup(cmd)
	if ctx.Err() != nil {
		return "", fmt.Errorf("run %s: %w", u.name, context.Cause(ctx))
	}
	// Quotes in a test's output are escaped, so only an event has this text.
	if ended == nil || strings.Contains(events.String(), `"Action":"fail"`) {
		return events.String(), nil
	}
	fmt.Fprintf(l.log, "%s: %v\n", u.name, ended)
	events.WriteString("\n") // the last line may be cut off
	err := json.NewEncoder(&events).Encode(event{Action: "fail", Package: modulePrefix + u.dir})
	return events.String(), err
}

// print writes the events of a test in one piece, because another lane may run the same package. It leaves out that
// the package has passed, since only one of its tests has.
func (l lanes) print(events string) error {
	held, err := lockFile(filepath.Join(l.binaries, "output.lock"), 0)
	if err != nil {
		return err
	}
	defer held.Close()
	for line := range strings.Lines(events) {
		if isPackagePass(line) {
			continue
		}
		if _, err := io.WriteString(l.out, line); err != nil {
			return err
		}
	}
	return nil
}

func isPackagePass(line string) bool {
	var e event
	err := json.Unmarshal([]byte(line), &e)
	return err == nil && e.Action == "pass" && e.Test == ""
}
