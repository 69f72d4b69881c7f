// Command progress runs `go build`, and reports the packages done of all and the time left. On a terminal it redraws
// one line; in a log it prints a line every half minute. A short build prints nothing.
//
// Usage: progress -what NAME [-elapsed DURATION] -- [BUILD FLAG...] PACKAGE
//
// It imports only the standard library, because the user waits for it before the build starts.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// planAfter is how many packages a build must start before it counts as long. The plan costs seconds of CPU time.
const planAfter = 20

// importPath tells the lines of `go build -v` from messages, which have spaces or colons.
var importPath = regexp.MustCompile(`^[\w./~+-]+$`)

func main() {
	what := flag.String("what", "build", "`name` that begins each line")
	elapsed := flag.Duration("elapsed", 0, "how long the calling script has run")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "Usage: progress -what NAME [-elapsed DURATION] -- [BUILD FLAG...] PACKAGE")
		os.Exit(2)
	}
	d := &display{w: os.Stderr, terminal: isTerminal(os.Stderr), what: *what, origin: time.Now().Add(-*elapsed)}
	err := build(d, flag.Args())
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		os.Exit(exit.ExitCode()) // go has printed the cause
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error: go build:", err)
		os.Exit(1)
	}
}

func build(d *display, args []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cmd := exec.Command("go", append([]string{"build", "-v"}, args...)...)
	cmd.Stdout = os.Stdout
	messages, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	err = cmd.Start()
	if err != nil {
		return err
	}
	follow(d, messages, func() (plan, error) { return readPlan(ctx, args[len(args)-1]) })
	return cmd.Wait()
}

// follow reports until the build's messages end. It counts packages and downloads, and passes on all other messages.
func follow(d *display, messages io.Reader, read func() (plan, error)) {
	lines := make(chan string)
	go func() {
		defer close(lines)
		scanner := bufio.NewScanner(messages)
		scanner.Buffer(nil, 64<<20) // the compiler prints whole types
		for scanner.Scan() {
			lines <- scanner.Text()
		}
	}()
	type result struct {
		plan plan
		err  error
	}
	planned := make(chan result, 1)
	tick := time.NewTicker(d.interval())
	defer tick.Stop()
	defer d.clear()
	t := tracker{started: map[string]time.Time{}}
	for {
		select {
		case line, open := <-lines:
			if !open {
				return
			}
			if strings.HasPrefix(line, "go: downloading ") {
				t.modules++ // hundreds of these lines would push all else off the screen
				continue
			}
			if !importPath.MatchString(line) {
				d.message(line)
				continue
			}
			t.started[line] = time.Now()
			if len(t.started) == planAfter {
				go func() {
					p, err := read()
					planned <- result{p, err}
				}()
			}
		case r := <-planned:
			t.plan = r.plan
			if r.err != nil {
				d.message("Note: the time left is not shown: " + r.err.Error())
			}
		case now := <-tick.C:
			d.status(now, t.line(now))
		}
	}
}
