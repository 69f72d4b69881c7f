// Package site_test keeps the promises that atoll makes about a site of several servers: it runs the built binary in the lab, on boxes
// that find each other. README.md lists the promises; each is an ordered list of named subtests.
//
// Nothing waits for a fixed time. What must happen is looked for again and again until a deadline that grows with the load of the
// machine; what must not happen is looked at after something that proves it could have.
package site_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
)

// Settings for people who work on the tests.
const (
	envBinary = "ATOLL_E2E_BINARY" // another atoll than bin/atoll
	envLab    = "ATOLL_E2E_LAB"    // number of the lab, 1 to 15; any free one when unset
)

// shop is one site in the lab.
type shop struct {
	lab   *lab.Lab
	site  *lab.Site
	token string
}

// newShop makes boxes, all off, that are given the same line.
func newShop(t *testing.T, boxes int, o lab.Options) *shop {
	t.Helper()
	token, err := sitetoken.Generate("shop", 3, time.Time{})
	must(t, err)
	o.Binary = os.Getenv(envBinary)
	if number := os.Getenv(envLab); number != "" {
		o.ID, err = strconv.Atoi(number)
		must(t, err)
	}
	o.Nodes, o.Servers = boxes, boxes|1 // all are servers; the lab takes odd numbers only
	o.RestartAfter = time.Second        // as the installed service does
	l := lab.New(t, o)
	s := &shop{lab: l, site: l.Site(1), token: token.Full()}
	for _, n := range s.site.Nodes() { // the lab would name the first node to the others
		must(t, n.Configure(func(c *lab.Config) { c.Args = append([]string{"--token", s.token}, o.ServerArgs...) }))
	}
	return s
}

// start switches boxes on, all at once.
func (s *shop) start(t *testing.T, boxes ...*lab.Node) {
	t.Helper()
	g, ctx := errgroup.WithContext(within(t, 60*time.Second, "switching boxes on"))
	for _, n := range boxes {
		g.Go(func() error { return n.Start(ctx) })
	}
	must(t, g.Wait())
}

// awaitReady waits until each of the boxes says of itself that it is Ready.
func (s *shop) awaitReady(t *testing.T, d time.Duration, boxes ...*lab.Node) {
	t.Helper()
	g, ctx := errgroup.WithContext(within(t, d, "boxes becoming Ready"))
	for _, n := range boxes {
		g.Go(func() error { return n.WaitReady(ctx) })
	}
	if err := g.Wait(); err != nil {
		for _, n := range boxes {
			out := try(t, n, "atoll", "status", "--verbose")
			t.Logf("%s:\n%s", n.Name(), out)
		}
		t.Fatal(err)
	}
}

// memberLine is a line of `atoll member list -o json`.
type memberLine struct {
	ID, Box, Name, Role string
	Leader, Here        bool
}

// members asks a box who belongs to the site.
func (s *shop) members(t *testing.T, n *lab.Node) []memberLine {
	t.Helper()
	var list []memberLine
	text, err := n.Exec(within(t, 30*time.Second, "member list"), "atoll", "member", "list", "-o", "json")
	if err != nil {
		t.Logf("member list on %s: %v", n.Name(), err)
		return nil
	}
	must(t, json.Unmarshal([]byte(text), &list))
	return list
}

// voters names the voters, sorted.
func voters(list []memberLine) (names []string) {
	for _, m := range list {
		if m.Role == "voter" {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// awaitVoters waits until a box says that exactly these vote.
func (s *shop) awaitVoters(t *testing.T, d time.Duration, n *lab.Node, want ...string) {
	t.Helper()
	eventually(t, d, "voters "+strings.Join(want, ","), func(context.Context) error {
		if got := voters(s.members(t, n)); !slices.Equal(got, want) {
			return fmt.Errorf("the voters are %v", got)
		}
		return nil
	})
}

// box is the fingerprint of a box, as it says itself.
func (s *shop) box(t *testing.T, n *lab.Node) string {
	t.Helper()
	for _, m := range s.members(t, n) {
		if m.Here {
			return m.Box
		}
	}
	t.Fatalf("%s is no member", n.Name())
	return ""
}

// report is what `atoll status` on a box says.
func report(ctx context.Context, n *lab.Node) (r status.Report, err error) {
	out, err := n.Exec(ctx, "atoll", "status", "-o", "json")
	var exit *lab.ExitError
	if err != nil && !errors.As(err, &exit) { // a node that is not well says so by its exit code
		return r, err
	}
	return r, json.Unmarshal([]byte(out), &r)
}

// nodes lists the nodes that the API of a box knows, "n1=True".
func (s *shop) nodes(t *testing.T, n *lab.Node) []string {
	t.Helper()
	out := try(t, n, "atoll", "kubectl", "get", "nodes", "-o", `jsonpath={range .items[*]}{.metadata.name}={.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}`)
	lines := strings.Fields(out)
	slices.Sort(lines)
	return lines
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patient is for timeouts that must be known in advance; waits use within.
func patient(d time.Duration) time.Duration { return lab.Stretch(d) }

// within returns a context for one step. d is for an idle machine.
func within(t *testing.T, d time.Duration, what string) context.Context {
	t.Helper()
	ctx, cancel := lab.Deadline(t.Context(), d, what)
	t.Cleanup(cancel)
	return ctx
}

// eventually calls look until it returns nil, and fails the test when that takes longer than d on an idle machine.
func eventually(t *testing.T, d time.Duration, what string, look func(context.Context) error) {
	t.Helper()
	must(t, lab.Poll(within(t, d, what), look))
}

// on runs a program on a box and returns its standard output.
func on(t *testing.T, n *lab.Node, argv ...string) string {
	t.Helper()
	out, err := n.Exec(within(t, 60*time.Second, strings.Join(argv, " ")), argv...)
	must(t, err)
	return out
}

// try is on for programs that may fail; it returns what they wrote, to standard error too when they failed.
func try(t *testing.T, n *lab.Node, argv ...string) string {
	t.Helper()
	out, err := n.Exec(within(t, 60*time.Second, strings.Join(argv, " ")), argv...)
	var exit *lab.ExitError
	if errors.As(err, &exit) {
		return out + exit.Stderr
	}
	if err != nil {
		return out + err.Error()
	}
	return out
}

// inNetworkOf is a program of this machine in the network of a process.
func inNetworkOf(t *testing.T, pid int, argv ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), "nsenter", append([]string{fmt.Sprintf("--net=/proc/%d/ns/net", pid)}, argv...)...)
}

// nft runs this machine's nft in the network of a box that has power.
func nft(t *testing.T, n *lab.Node, args ...string) string {
	t.Helper()
	pids, err := n.Processes()
	must(t, err)
	out, err := inNetworkOf(t, pids[0], append([]string{"nft"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("nft %v: %v: %s", args, err, out)
	}
	return string(out)
}

// wantStatus waits until `atoll status` on a box says something.
func wantStatus(t *testing.T, d time.Duration, n *lab.Node, part string) {
	t.Helper()
	eventually(t, d, "the status of "+n.Name()+" saying "+part, func(context.Context) error {
		if text := try(t, n, "atoll", "status"); !strings.Contains(text, part) {
			return fmt.Errorf("it says:\n%s", text)
		}
		return nil
	})
}
