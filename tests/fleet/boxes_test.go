package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// openrc plays OpenRC on a box of the lab: it runs what the installer has written for it, and again when that ends.
const openrc = `#!/lab/bin/sh
case "${0##*/} $2" in
"rc-service restart")
	. "/etc/init.d/$1"
	eval "set -- $command_args"
	while :; do "$command" "$@" >>"$output_log" 2>&1; sleep 1; done </dev/null >/dev/null 2>&1 &
	;;
"rc-service status") pidof atoll ;;
esac
`

var (
	library = regexp.MustCompile(`(/\S+) \(0x`)
	oneSite = regexp.MustCompile(`^south-[a-z0-9]{4}-[a-z0-9]{4} Connected n1=true n2=true n3=true ;$`)
)

// blankBox makes a node of the lab a machine that an administrator has just installed: curl, an init system, the authority of the organisation,
// and no atoll.
func blankBox(t *testing.T, n *lab.Node, authority string) {
	t.Helper()
	copyTo := func(from, to string) {
		t.Helper()
		data, err := os.ReadFile(from)
		if err == nil {
			err = n.WriteFile(to, data, 0o755)
		}
		if err != nil {
			t.Fatalf("furnish %s: %v", n.Name(), err)
		}
	}
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Fatal("curl is missing: scripts/deps test")
	}
	needs, err := exec.Command("ldd", curl).Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range library.FindAllStringSubmatch(string(needs), -1) {
		copyTo(found[1], found[1])
	}
	copyTo(curl, "/usr/bin/curl")
	copyTo(authority, "/etc/ssl/certs/ca-certificates.crt")
	for _, name := range []string{"openrc-run", "rc-service", "rc-update"} {
		if err := n.WriteFile("/usr/sbin/"+name, []byte(openrc), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := onNode(t, n, "rm", "/usr/local/bin/atoll"); err != nil {
		t.Fatal(err)
	}
}

// One line on each of three blank boxes, the same for all shops of a group: installer and program come from the hub, the boxes form their site and enrol
// it once, under a name of its own. The site has no images, so it also shows how those arrive.
func TestThreeBlankBoxes(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, Images: []string{}})
	h := hubInLab(t, l)
	h.start()
	token := h.atoll("fleet", "token", "create", "--group", "south", "--uses", "500")
	line := fmt.Sprintf("curl -sfL %s/install.sh | ATOLL_TOKEN=%s sh -", h.url(), token)

	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	nodes := l.Site(1).Nodes()
	for _, n := range nodes {
		if err := n.PowerOn(ctx); err != nil {
			t.Fatal(err)
		}
		blankBox(t, n, h.caFile())
	}
	t.Cleanup(func() {
		for _, n := range nodes {
			if text, err := n.ReadFile("/var/log/atoll.log"); t.Failed() && err == nil {
				t.Logf("%s:\n%s", n.Name(), tail(string(text), 40))
			}
		}
	})
	began := time.Now()
	var all errgroup.Group
	for _, n := range nodes {
		all.Go(func() error {
			_, err := n.Exec(ctx, "sh", "-c", line)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	t.Logf("installed after %s", time.Since(began).Round(time.Second))

	eventually(t, 5*time.Minute, "one site of three boxes", func() error {
		out, err := h.ask("kubectl", "get", "sites", "-l", "group=south", "-o", `jsonpath={range .items[*]}{.metadata.name} {.status.phase} {range .status.nodes[*]}{.name}={.ready} {end};{end}`)
		if err == nil && !oneSite.MatchString(out) {
			err = errors.New(out)
		}
		return err
	})
	t.Logf("one site after %s", time.Since(began).Round(time.Second))
	if out, err := onNode(t, nodes[2], "atoll", "kubectl", "get", "nodes", "-o", "name"); err != nil || strings.Join(strings.Fields(out), " ") != "node/n1 node/n2 node/n3" {
		t.Errorf("the site itself has the boxes %q, %v", out, err)
	}
	log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
	if err != nil || strings.Count(string(log), `"site.enrol"`) != 1 {
		t.Errorf("it has not enrolled once: %v\n%s", err, log)
	}
	if out := h.atoll("fleet", "token", "list"); !strings.Contains(out, "1/500") {
		t.Errorf("uses of the token:\n%s", out)
	}
	imagesTravel(t, l, h, h.kubectl("get", "sites", "-o", "jsonpath={.items[0].metadata.name}"))
}
