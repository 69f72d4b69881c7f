package fleet_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The command that the hub prints runs through Debian's sudo. The site's week is cut short in the file that counts it.
func TestSiteTokenStaysOutOfLogsAndCloses(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.SSHD)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Images: []string{}})
	h, nodes := hubInLab(t, l), l.Site(1).Nodes()
	h.start()
	key := readText(t, newSSHKey(t)+".pub")
	for _, n := range nodes {
		noError(t, n.PowerOn(t.Context()))
		blankBox(t, n, os.DevNull)
		installSSHD(t, n, key)
		writeOnNode(t, n, 0o755, map[string]string{"/usr/sbin/rc-service": readersRCService, "/srv/hub-ca.crt": readText(t, h.caFile())})
		writeOnNode(t, n, 0o440, map[string]string{"/etc/sudoers": "Defaults logfile=/var/log/sudo.log, loglinelen=0, !fqdn, " +
			"secure_path=/usr/local/bin:/usr/sbin:/usr/bin:/lab/bin\nroot ALL=(ALL) ALL\n"})
		t.Cleanup(func() {
			if text, err := n.ReadFile("/var/log/atoll.log"); t.Failed() && err == nil {
				t.Logf("%s:\n%s", n.Name(), tail(string(text), 25))
			}
		})
	}
	token, hints, err := h.try("fleet", "site", "add", "--servers", "1", "shop")
	noError(t, err)
	token = strings.TrimSpace(token)
	line := regexp.MustCompile(`.*install\.sh.*`).FindString(hints)
	run := func(n *lab.Node, script string) string {
		t.Helper()
		out, err := n.Exec(t.Context(), "sh", "-c", "cd /srv; "+script)
		noError(t, err)
		return strings.TrimSpace(out)
	}
	first, second, late := nodes[0], nodes[1], nodes[2]

	t.Log("the printed command installs two servers, and no log has the token")
	run(first, line)
	awaitNodeOutput(t, first, "atoll member list", `n1 .*voter`)
	run(second, line)
	awaitNodeOutput(t, first, "atoll kubectl get nodes", `n2 +Ready`)
	logs := run(first, "sudo CONTROL=visible true; cat /var/log/sudo.log /var/log/atoll.log")
	if secret := strings.Split(token, ".")[4]; strings.Contains(logs, secret) || !strings.Contains(logs, "ENV=CONTROL=visible") || !strings.Contains(logs, "sh -") {
		t.Errorf("the logs have the token, or are not sudo's:\n%s", run(first, "cat /var/log/sudo.log"))
	}

	t.Log("after the week, the same command admits no server")
	const door = "/var/lib/atoll/server/box/open"
	run(second, "grep -E '^16[78]h' "+door+" && rm "+door)
	run(first, "grep -E '^16[78]h' "+door+" && rc-service atoll stop; echo 2s >"+door+"; rc-service atoll restart")
	awaitNodeOutput(t, first, "cat /var/log/atoll.log | grep 'admits no further'", `token site`)
	run(late, strings.Replace(line, "sudo ", "sudo INSTALL_ATOLL_WAIT=3 ", 1))
	awaitNodeOutput(t, late, "atoll status", `(?s)admits servers for a week.*sudo atoll token site`)

	t.Log("a former member returns by itself")
	identity := `atoll member list | awk '$1 == "n2" {print $2}'`
	awaitNodeOutput(t, first, identity, `\w`)
	before := run(first, identity)
	run(first, "atoll member remove --yes n2")
	awaitNodeOutput(t, first, identity+" | grep -v "+before, `^\w+\s*$`)

	t.Log("a token from a server admits the late one, and does not open the door again")
	run(late, "rc-service atoll stop; "+strings.Replace(line, token, run(first, "sudo atoll token site"), 1))
	awaitNodeOutput(t, first, "atoll kubectl get nodes", `n3 +Ready`)
	for _, n := range nodes {
		run(n, "test ! -e "+door)
	}
}
