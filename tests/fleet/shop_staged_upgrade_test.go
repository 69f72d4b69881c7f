package fleet_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A shop on hold stages the next version. It then loses its hub and its leader, and upgrades all the same.
func TestShopUpgradesFromAStagedBinary(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	running, binaries := offeredBinary(t, binary(t)), t.TempDir()
	next := offered{version: "v9" + running.version[2:]}
	next.file = bytes.ReplaceAll(running.file, []byte(running.version), []byte(next.version))
	next.runs = sha256.Sum256(next.file)
	next.putInto(t, binaries)
	s := openShop(t, shopOptions{plainDisks: true})
	s.hub.stop(syscall.SIGTERM)
	s.hub.flags = append(s.hub.flags, "--binaries", binaries)
	s.hub.start()
	await := func(want string, ask func() (string, error)) {
		t.Helper()
		eventually(t, 5*time.Minute, want, func() error {
			out, err := ask()
			if err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("got %q", out)
			}
			return err
		})
	}
	on := func(n *lab.Node, command string) func() (string, error) {
		return func() (string, error) { return n.Exec(t.Context(), "sh", "-c", command) }
	}
	why := func() (string, error) { return s.hub.ask("fleet", "why", shopName, "--app", "atoll") }

	await("", on(s.nodes[0], "atoll hold --reason stocktaking --for 1h"))
	app := next.app()
	app["atoll/app.yaml"] = "strategy: {progressDeadline: 20m}\n"
	s.work.commit("the next version", app)
	release := s.work.push()
	await("staged; held at the site", on(s.nodes[0], "atoll status; true"))
	for _, n := range s.nodes {
		if out, err := on(n, fmt.Sprintf("ls /var/lib/atoll/upgrade/downloads/%x", next.runs))(); err != nil {
			t.Errorf("%s lacks the staged binary: %v %s", n.Name(), err, out)
		}
	}
	s.logf("staged")

	s.hub.stop(syscall.SIGTERM)
	leader := s.vipHolder()
	s.kill(leader)
	await("", on(s.others(leader)[0], "atoll resume"))
	s.start(leader)
	for _, n := range s.nodes {
		await(next.version, on(n, "atoll version"))
	}
	s.logf("upgraded without the hub")
	s.hub.start()
	await("it runs "+release, why)
	s.awaitSelling()
	s.wantAllSales()
}
