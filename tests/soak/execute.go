package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	logDir      = "out/soak/logs"
	stepsScript = "tests/soak/steps"
	// unavailable is the exit code of scripts/peers for a need that the user has to provide.
	unavailable = 3
)

// executor runs units as processes, from the repository's root.
type executor struct {
	out      io.Writer
	binaries string // a directory for the test binaries, which are linked once
}

func (e executor) execute(ctx context.Context, u unit, seed uint32) (row, error) {
	if err := e.link(ctx, u); err != nil {
		return row{}, fmt.Errorf("link the tests of %s: %w\nTry:   the compiler's messages above", u.dir, err)
	}
	if given, err := strconv.ParseUint(os.Getenv("ATOLL_SEED"), 10, 32); err == nil {
		seed = uint32(given)
	}
	log, err := create(filepath.Join(logDir, fileName(u.name)+time.Now().Format("-20060102-150405.000")+".log"))
	if err != nil {
		return row{}, err
	}
	defer log.Close()
	fmt.Fprintf(e.out, "         log     %s\n", log.Name())

	r := row{seed: seed}
	env, ended := provide(ctx, u.needs, log)
	exit, ok := errors.AsType[*exec.ExitError](ended)
	lacking := ok && exit.ExitCode() == unavailable
	if ended == nil {
		env = append(env, "ATOLL_SOAK=1", fmt.Sprint("ATOLL_SEED=", seed), fmt.Sprint("ATOLL_E2E_SEED=", seed))
		r.took, ended = e.start(ctx, u, env, log)
	}
	if ended != nil && !lacking {
		fmt.Fprintln(log, ended)
	}
	output, err := os.ReadFile(log.Name())
	if r.result, r.skips = judge(u, string(output), ended); lacking {
		r.result = skipped
	}
	if r.result != passed && ctx.Err() == nil {
		lines := strings.Split(strings.TrimSpace(string(output)), "\n")
		for _, line := range lines[max(0, len(lines)-10):] {
			fmt.Fprintf(e.out, "         | %.200s\n", line)
		}
	}
	return r, err
}

func (e executor) binary(u unit) string { return filepath.Join(e.binaries, fileName(u.dir)+".test") }

func (e executor) link(ctx context.Context, u unit) error {
	if _, err := os.Stat(e.binary(u)); err == nil || u.test == "" {
		return nil
	}
	return command(ctx, os.Stderr, stepsScript, "link", u.dir, e.binary(u)).Run()
}

// provide installs the needs, and returns the variables by which tests find them.
func provide(ctx context.Context, needs []string, log *os.File) ([]string, error) {
	if len(needs) == 0 {
		return nil, nil
	}
	var printed strings.Builder
	cmd := command(ctx, log, "scripts/peers", needs...)
	cmd.Stdout = &printed
	err := cmd.Run()
	return strings.FieldsFunc(printed.String(), func(r rune) bool { return r == '\n' }), err
}

// start runs the unit to its end, and returns its duration.
func (e executor) start(ctx context.Context, u unit, env []string, log *os.File) (time.Duration, error) {
	program, args, limit := stepsScript, u.step, hangLimit(u)
	if u.test != "" {
		program, args = e.binary(u), testFlags(u, limit)
	}
	// A test ends itself a minute earlier, and prints its goroutines.
	ctx, cancel := context.WithTimeoutCause(ctx, limit+time.Minute, fmt.Errorf("no end after %s", limit))
	defer cancel()
	cmd := command(ctx, log, program, args...)
	cmd.Dir, cmd.Env = u.dir, slices.Concat(u.env, os.Environ(), env)
	began := time.Now()
	err := runGroup(cmd)
	return time.Since(began), errors.Join(err, context.Cause(ctx))
}

// runGroup runs a command and then ends its process group: a test that panics or times out leaves its children running.
func runGroup(cmd *exec.Cmd) error {
	err := cmd.Run()
	if cmd.Process != nil {
		_ = cmd.Cancel()
	}
	return err
}

// hangLimit leaves room for a slow machine and a cold cache, and for any size that the caller has chosen.
func hangLimit(u unit) time.Duration {
	for _, setting := range u.env {
		if name, _, _ := strings.Cut(setting, "="); os.Getenv(name) != "" {
			return 7 * 24 * time.Hour
		}
	}
	return 15*time.Minute + 3*u.takes
}

func testFlags(u unit, limit time.Duration) []string {
	test := "^" + u.test + "$/"
	flags := []string{"-test.v", "-test.timeout", limit.String(), "-test.run", strings.TrimSuffix(test+u.only, "/")}
	if u.except != "" {
		flags = append(flags, "-test.skip", test+u.except)
	}
	return flags
}

// command uses a process group, so that an interruption also ends the hubs and compilers that the program started.
func command(ctx context.Context, log *os.File, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}

var verdictLine = regexp.MustCompile(`(?m)^ *--- (PASS|SKIP): (\S+) \(`)

// judge reads the output of `go test -v`, whose exit code is 0 also when nothing has run.
func judge(u unit, output string, ended error) (r result, skips int) {
	var tests, subtests int // that passed
	for _, m := range verdictLine.FindAllStringSubmatch(output, -1) {
		switch {
		case m[1] == "SKIP":
			skips++
		case strings.HasPrefix(m[2], u.test+"/"):
			subtests++
		case u.test == "" || m[2] == u.test:
			tests++
		}
	}
	switch {
	case ended != nil:
		return failed, skips
	case tests == 0 && (u.test != "" || skips > 0 || strings.Contains(output, "no tests to run")),
		strings.Contains(output, "no fuzz tests to fuzz"),
		subtests == 0 && u.test != "" && (u.only != "" || skips > 0):
		return skipped, skips
	}
	return passed, skips
}
