package site_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// debianShell returns a function that runs one line among Debian's firewall packages, in a node's network.
func debianShell(t *testing.T, n *lab.Node, packages string) func(line string) {
	cmd := besideNode(t, n, "unshare", "--mount", "--pid", "--kill-child", "sh", "testdata/firewalls.sh", packages, t.TempDir())
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = cmd.Stdout
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills the shell and its daemons
	lines := bufio.NewScanner(out)
	return func(line string) {
		t.Helper()
		_, err := fmt.Fprintln(in, line)
		must(t, err)
		var output []string
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "exit ") {
			output = append(output, lines.Text())
		}
		if lines.Text() != "exit 0" {
			t.Fatalf("%s: %s\n%s", line, lines.Text(), strings.Join(output, "\n"))
		}
	}
}

func TestHostFirewalls(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.Firewalls)
	packages := os.Getenv("ATOLL_FIREWALLS")
	if packages == "" {
		t.Skip("needs Debian's Docker, ufw and firewalld: scripts/peers Firewalls")
	}
	s := newTouchedShop(t)
	await := func(condition string) string {
		return "for i in $(seq 120); do " + condition + " && exit; sleep 1; done; cat /var/log/*; exit 1"
	}
	for _, row := range []struct{ name, start, reload, chain, closed string }{
		{
			name:   "Docker", // which sets the policy itself only if it starts before atoll
			start:  "iptables -P FORWARD DROP; dockerd --storage-driver vfs >/var/log/docker 2>&1 & " + await("grep 'API listen' /var/log/docker"),
			reload: "iptables-save >/tmp/rules && iptables-restore </tmp/rules",
		},
		{"ufw", "ufw --force enable", "ufw reload", "chain FORWARD of table ip filter", ":8001"},
		{
			"firewalld", "dbus-daemon --system; firewalld --nopid --nofork >/var/log/out 2>&1 & " + await("firewall-cmd --state"),
			"firewall-cmd --reload", "of table inet firewalld", ":10250",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			s.shell(t, s.server, "nft flush ruleset")
			eventually(t, 30*time.Second, "sales", s.sells)
			run := debianShell(t, s.server, packages)
			for _, line := range []string{row.start, row.reload} {
				run(line)
				eventually(t, 10*time.Second, "traffic between pods", s.podsWork)
			}
			if row.chain != "" {
				remedy := s.wantBlock(t, row.chain)
				wantClosed(t, s.till, s.server.Address().String()+row.closed)
				if row.closed == ":8001" {
					wantVerdict(t, s.server, status.AtRisk, "firewall on n1 keeps the LAN from Services")
				}
				run(remedy)
			}
			eventually(t, 10*time.Second, "sales", s.sells)
			eventually(t, 30*time.Second, "a status without the firewall", func(context.Context) error {
				text := try(t, s.server, "atoll", "status") + try(t, s.server, "atoll", "check-config")
				if !strings.HasPrefix(text, "OK: ") || strings.Contains(text, "drops traffic") {
					return fmt.Errorf("the node says:\n%s", text)
				}
				return nil
			})
		})
	}
}

// wantBlock returns the commands that the status and check-config give for a chain.
func (s touchedShop) wantBlock(t *testing.T, chain string) string {
	wantStatus(t, 10*time.Second, s.server, chain)
	text, check := try(t, s.server, "atoll", "status"), try(t, s.server, "atoll", "check-config")
	t.Log(text)
	commands := regexp.MustCompile(`run as root: (.*)`).FindStringSubmatch(text)
	if strings.HasPrefix(text, "OK: ") || commands == nil || !strings.Contains(check, chain) || !strings.Contains(check, commands[1]) {
		t.Fatalf("check-config says:\n%s", check)
	}
	return commands[1]
}
