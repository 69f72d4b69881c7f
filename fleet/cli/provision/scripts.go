package provision

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/sshexec"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

//go:embed inspect.sh
var inspectScript string

const statusScript = `PATH=$PATH:/usr/local/bin:/opt/bin; atoll status -o json </dev/null`

// awaitInstaller waits for an installer that an interrupted run has left downloading.
const awaitInstaller = "[ ! -e /etc/atoll/install.lock ] || flock /etc/atoll/install.lock true 2>/dev/null </dev/null\n"

// facts is what a machine has on it.
type facts struct {
	member     string          // the role in which the machine has joined a cluster; empty if it has joined none
	token      sitetoken.Token // zero on a blank machine
	agentToken sitetoken.Token // of a member server: valid also after the agents' token was rotated
	site       string          // empty if the machine does not know the name
	hub        string
	node       string
	system     string // as "Linux x86_64"
	obstacle   string // why the installer would fail
}

func parseFacts(out sshexec.Output) (facts, error) {
	values := map[string]string{}
	for line := range strings.Lines(out.Stdout) {
		key, value, _ := strings.Cut(line, "=")
		values[key] = cmp.Or(values[key], wire.OneLine(value))
	}
	if values["end"] == "" {
		return facts{}, remedy.Wrap(fmt.Errorf("inspect the machine: %s", lastLine(out)), "check that the machine has a POSIX shell and sed")
	}
	f := facts{
		member: values["member"], site: values["site"], hub: strings.TrimSuffix(values["hub"], "/"),
		node: strings.ToLower(values["node"]), system: values["system"], obstacle: values["obstacle"],
	}
	// An agent can hold a join token instead, which does not say which site it belongs to.
	f.token, _ = sitetoken.Parse(values["token"])
	f.agentToken, _ = sitetoken.Parse(values["agent-token"])
	if f.site == "" && f.token.Site() != enrol.Nameless {
		f.site = f.token.Site()
	}
	return f, nil
}

// quote returns text as one word for a POSIX shell.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// installScript returns the hub's installer with one machine's settings before it. export and set are builtins, so the
// token is in no process's arguments. The installer does not wait for the node, which may need its peers first.
func installScript(installer string, m inventory.Machine, token sitetoken.Token) string {
	var b strings.Builder
	b.WriteString(awaitInstaller)
	fmt.Fprintf(&b, "export INSTALL_ATOLL_WAIT=3 ATOLL_TOKEN=%s ATOLL_HUB_SITE=%s\n", quote(token.Full()), quote(m.Site))
	if m.Node != "" {
		fmt.Fprintf(&b, "export ATOLL_NODE_NAME=%s\n", quote(m.Node))
	}
	b.WriteString("set -- " + m.Role)
	for _, arg := range m.Args {
		b.WriteString(" " + quote(arg))
	}
	return b.String() + "\n" + installer
}

var installerHub = regexp.MustCompile(`(?m)^default_url="(https://[^"]+)/bin"`)

// hubOf returns the address at which sites reach the hub, which can differ from the one that the user logged in to.
func hubOf(installer string) (string, error) {
	m := installerHub.FindStringSubmatch(installer)
	if m == nil {
		return "", remedy.Wrap(errors.New("the hub's /install.sh is not atoll's installer"), "check that a proxy before the hub passes /install.sh on")
	}
	return m[1], nil
}

var errorAndRemedy = regexp.MustCompile(`(?m)^Error: +(.*)\nTry: +(.*)$`)

// installerError returns the first error that a failed installer printed: the service's own comes before the summary.
func installerError(out sshexec.Output) error {
	cause, try := lastLine(out), "run the command again"
	if m := errorAndRemedy.FindStringSubmatch(out.Stderr); m != nil {
		cause, try = m[1], m[2]
	}
	return remedy.Wrap(fmt.Errorf("install: %s", cause), "%s", try)
}

func lastLine(out sshexec.Output) string {
	text := strings.TrimSpace(out.Stderr)
	return cmp.Or(text[strings.LastIndex(text, "\n")+1:], fmt.Sprintf("exit code %d", out.ExitCode))
}

// statusError returns the first problem in the output of statusScript, or nil.
func statusError(out sshexec.Output) error {
	var report struct {
		Problems []struct{ Text, Remedy string }
	}
	if json.Unmarshal([]byte(out.Stdout), &report) != nil || len(report.Problems) == 0 {
		return nil
	}
	return remedy.Wrap(errors.New(report.Problems[0].Text), "%s", report.Problems[0].Remedy)
}

var anyToken = regexp.MustCompile(`atoll(hub)?1\.[a-z0-9.-]+`)

// printable makes text that may come from a machine safe for a terminal and for a log.
func printable(text string) string {
	return wire.OneLine(anyToken.ReplaceAllString(text, "[redacted]"))
}
