package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

var codeOnScreen = regexp.MustCompile(`Code: (\S+)\s+Give this code`)

// plugInSpare puts a machine that knows only the hub in a node's place, and returns the code on its screen.
func plugInSpare(t *testing.T, h *hubProcess, n *lab.Node) (code string) {
	t.Helper()
	noError(t, n.Configure(func(c *lab.Config) { c.Args, c.Env = nil, nil }))
	noError(t, errors.Join(n.Blank(t.Context()), n.PowerOn(t.Context())))
	_, err := onNode(t, n, "ln", "/usr/local/bin/atoll", "/usr/local/bin/spare")
	noError(t, err)
	blankBox(t, n, os.DevNull)
	noError(t, n.WriteFile("/etc/seed.crt", []byte(readText(t, h.caFile())), 0o644))
	_, err = onNode(t, n, "sh", "-c", "spare spare --hub "+h.url()+" --hub-ca-file /etc/seed.crt </dev/null >/etc/screen 2>&1 &")
	noError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(onNode(t, n, "tail", "-n", "30", "/etc/screen", "/var/log/atoll.log"))
		}
	})
	eventually(t, time.Minute, "a code", func() error {
		screen, err := n.ReadFile("/etc/screen")
		if found := codeOnScreen.FindSubmatch(screen); found != nil {
			code = string(found[1])
			return nil
		}
		return errors.Join(err, errors.New(string(screen)))
	})
	return code
}

// TestShopTakesASpare replaces the database's server in an encrypted shop, and then makes the shop depend on the spare.
func TestShopTakesASpare(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.TPM)
	s := openShop(t, shopOptions{encrypt: "tpm"})
	dead := s.databaseNode(s.nodes[0])
	s.kill(dead)
	s.awaitSelling() // first, because the site would take a spare at the same address for the dead machine
	code := plugInSpare(t, s.hub, dead)
	awaitAtHub := func(ready bool) {
		eventually(t, 3*time.Minute, fmt.Sprint("the node's readiness being ", ready), func() error {
			site, err := s.atHub()
			if st := site.Status; len(st.Nodes) != 3 || st.Phase != api.PhaseConnected ||
				!slices.ContainsFunc(st.Nodes, func(n api.SiteNode) bool { return n.Name == dead.Hostname() && n.Ready == ready }) {
				return errors.Join(err, fmt.Errorf("%s %+v", st.Phase, st.Nodes))
			}
			return nil
		})
	}
	awaitAtHub(false)
	for want, args := range map[string][]string{
		"would be a new site": {"--site", "mistyped"},
		"not a failed server": {"--site", shopName, "--node", s.others(dead)[0].Hostname()},
		"leave out --vip":     {"--site", shopName, "--vip", "auto"},
	} {
		if _, err := s.hub.ask(append([]string{"fleet", "site", "approve", code}, args...)...); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", args, err, want)
		}
	}

	approved := time.Now()
	s.hub.atoll("fleet", "site", "approve", "--site", shopName, code)
	awaitAtHub(true)
	eventually(t, 3*time.Minute, "a copy on the spare", func() error {
		if list, err := onNode(t, dead, "atoll", "volume", "list"); err != nil || !threeCurrentCopies.MatchString(list) {
			return errors.Join(err, errors.New(list))
		}
		client, err := s.site.API(s.others(dead)[0])
		if err != nil {
			return err
		}
		defer client.Close()
		return client.CanFailOver(t.Context(), dead)
	})
	s.logf("whole %s after the approval; gaps in sales: %v", time.Since(approved).Round(time.Second), s.sales.outages(approved))
	service, err := onNode(t, dead, "cat", "/etc/init.d/atoll", "/etc/atoll/encrypted-data-dir", "/etc/screen")
	for _, want := range []string{"--vip=" + s.vip.String(), "--hub-allow=reboot,shell", "--disk-encryption=tpm", "is installed as"} {
		if err != nil || !strings.Contains(service, want) || strings.Contains(service, s.token) {
			t.Errorf("the spare lacks %s, or shows the token: %v\n%s", want, err, service)
		}
	}
	trail := readText(t, filepath.Join(s.hub.dir, "audit-fleet.log"))
	for _, event := range []string{"spare.refused", "spare.approve", "spare.install"} {
		if !regexp.MustCompile(event + ".*" + code).MatchString(trail) {
			t.Errorf("the audit log lacks %s", event)
		}
	}

	s.kill(s.databaseNode(s.others(dead)[0]))
	s.awaitSelling()
	s.awaitTrading(shopName)
	s.wantAllSales()
}

func TestSparesFormANewSite(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, Images: []string{}})
	h := hubInLab(t, l)
	h.start()
	approve := []string{"fleet", "site", "approve", "--site", "new", "--label", "region=south", "--hub-allow", "reboot", "--host-updates"}
	for _, n := range l.Site(1).Nodes() {
		approve = append(approve, plugInSpare(t, h, n))
	}
	h.atoll(approve...)
	awaitSiteFields(t, h, "new", "{.status.phase} {.status.nodes[*].ready} {.metadata.labels.region} {.status.nodeSettings.flags.hub-allow}",
		"Connected true true true south reboot")
	if _, err := onNode(t, l.Site(1).Node(1), "grep", "host-update-command=apt", "/etc/init.d/atoll"); err != nil {
		t.Error("host updates are off:", err)
	}
}

func awaitSiteFields(t *testing.T, h *hubProcess, site, fields, want string) {
	t.Helper()
	eventually(t, 8*time.Minute, want, func() error {
		out, err := h.ask("kubectl", "get", "site", site, "-o", "jsonpath="+fields)
		if out == want {
			return nil
		}
		time.Sleep(3 * time.Second) // each kubectl takes processor time from the nodes
		return errors.Join(err, errors.New(out))
	})
}
