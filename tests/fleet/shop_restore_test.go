package fleet_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A shop comes back from its backup as the same shop, and a hub that has lost the backups says so.
func TestShopRestore(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	s.restoreAfterFire()
	s.restoreHubWithoutBackups()
	s.wantAllSales()
}

// The fleet repository gives a shop another virtual IP, which also one server alone serves after a power cut.
func TestShopVirtualIPFromTheRepository(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	s.moveVirtualIP(s.vip.Prev())
}

// moveVirtualIP ends with only the last server running. The till still sends its sales to the former address.
func (s *shop) moveVirtualIP(moved netip.Addr) {
	t, ca := s.t, s.ingressCA()
	s.work.commit("Move the virtual IP", map[string]string{
		"apps/settings/app.yaml":      "variables: {vip: {type: string, default: ''}}\n",
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  virtualIP: ${vip}\n",
		"sites/shop.yaml":             fmt.Sprintf("site: %s\ntimeZone: UTC\nvariables: {vip: %s}\n", shopName, moved),
	})
	began := time.Now()
	s.work.push()
	s.awaitTLS(moved, ca)
	s.logf("the till answers at the new address %s after the push", time.Since(began).Round(time.Second))
	s.awaitTLS(s.vip, ca)
	s.awaitShown(shopName, "Virtual IP: "+regexp.QuoteMeta(moved.String()))
	expectMatch(t, s.on(s.nodes[0], "kubectl", "--server", fmt.Sprintf("https://%s:6443", moved), "get", "--raw", "/readyz"), "ok")

	s.kill(s.nodes...)
	s.start(s.nodes[len(s.nodes)-1])
	for _, address := range []netip.Addr{moved, s.vip} {
		eventually(t, 3*time.Minute, address.String()+" after a power cut", func() error {
			_, err := s.fromLAN("http://"+address.String()+"/.well-known/atoll/ca.crt", nil)
			return err
		})
	}
}

func (s *shop) fromLAN(url string, config *tls.Config) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	return s.sales.request(ctx, http.MethodGet, url, config)
}

// ingressCA returns what a till trusts, once a request with it has worked.
func (s *shop) ingressCA() *tls.Config {
	s.t.Helper()
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	eventually(s.t, time.Minute, "the ingress CA", func() error {
		text, err := s.fromLAN("http://"+s.vip.String()+"/.well-known/atoll/ca.crt", nil)
		if err == nil && !config.RootCAs.AppendCertsFromPEM([]byte(text)) {
			err = fmt.Errorf("no certificate in %q", text)
		}
		return err
	})
	s.awaitTLS(s.vip, config)
	return config
}

func (s *shop) awaitTLS(address netip.Addr, config *tls.Config) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a TLS request to "+address.String(), func() error {
		_, err := s.fromLAN("https://"+address.String()+"/healthz", config)
		return err
	})
}

var installCommand = regexp.MustCompile(`ATOLL_TOKEN=(\S+); .* sudo sh -(?:s - server(.*))?\n`)

// installAsPrinted gives blank nodes only what an install command sets, and switches them on.
func (s *shop) installAsPrinted(printed string, nodes ...*lab.Node) {
	s.t.Helper()
	command := installCommand.FindStringSubmatch(printed)
	if command == nil {
		s.t.Fatalf("no install command in\n%s", printed)
	}
	words, err := exec.CommandContext(s.t.Context(), "sh", "-c", `printf '%s\n'`+command[2]).Output()
	noError(s.t, err)
	s.token = command[1]
	s.install(s.token, nodes...)
	for _, n := range nodes {
		noError(s.t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, strings.Fields(string(words))...) }))
	}
	s.start(nodes...)
}

// restoreAfterFire loses all nodes of a shop that has rolled back a release since its last backup. It ends with a whole
// shop that runs a corrected release.
func (s *shop) restoreAfterFire() {
	s.t.Helper()
	ca := s.ingressCA()
	settings := `Virtual IP: ` + regexp.QuoteMeta(s.vip.String()) + `\nServer settings: --vip=\S+ .*--hub-allow=reboot,shell\n`
	s.awaitShown(shopName, settings)
	backedUp := time.Now()
	s.on(s.nodes[0], "backup", "now")
	s.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	s.work.commit("A short deadline", map[string]string{"apps/till/app.yaml": "dependsOn: [db]\nstrategy: {progressDeadline: 20s}\n"})
	crash := s.pushTill("before-the-fire-crash") + "-till"
	s.awaitShown(shopName, `till +rolledBack`)
	// A halt alone would keep the release from the restored shop.
	s.hub.awaitRollout(crash, api.RolloutHalted)
	s.hub.atoll("fleet", "rollout", "resume", "--reason", "only this shop is at fault", crash)
	s.hub.awaitRollout(crash, api.RolloutDone)

	s.kill(s.nodes...)
	for _, n := range s.nodes {
		noError(s.t, n.Blank(s.t.Context()))
	}
	// The command ends with its timeout, and is run again below.
	_, printed, _ := s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s", "--servers", fmt.Sprint(len(s.nodes)))
	s.logf("%s", printed)
	s.refuses("no backup from before", "restore", shopName, "--key", s.key, "--before", "2020-01-01T00:00:00Z", "--dry-run")
	expectMatch(s.t, s.hub.atoll("fleet", "why", shopName), `Verdict: unknown for `)
	s.installAsPrinted(printed, s.nodes...)
	result := s.recover("restore", shopName)
	expectMatch(s.t, result, `Behind the assigned release.*till \(rolled back`, `The site can trade|No sale was tried: the site declares no`)
	if strings.Contains(result, "Warning") {
		s.t.Errorf("the shop is not the same:\n%s", result)
	}
	s.awaitTLS(s.vip, ca)
	s.awaitSelling()
	s.logf("the restore lost %d sales after the backup", s.wantSalesUntil(backedUp))
	expectMatch(s.t, s.awaitShown(shopName, settings), `till +rolledBack`)
	if sets := s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "replicasets", "-o", "yaml"); strings.Contains(sets, "crash") {
		s.t.Error("the restore has tried the release that the shop had rolled back")
	}
	eventually(s.t, time.Minute, "a shell through the hub", func() error {
		_, err := s.hub.ask("fleet", "ssh", shopName+"/"+s.nodes[0].Hostname(), "--reason", "after the restore", "--", "true")
		return err
	})

	s.work.commit("The usual deadline", map[string]string{"apps/till/app.yaml": "dependsOn: [db]\n"})
	s.release = s.pushTill("after-the-fire")
	s.awaitTrading(shopName)
	if len(s.nodes) > 1 {
		s.awaitWhole()
	}
}

// restoreHubWithoutBackups moves the hub to an empty directory while the shop is cut off.
func (s *shop) restoreHubWithoutBackups() {
	s.t.Helper()
	s.awaitShown(shopName, `shop/data-db-0 +healthy .* ago`)
	file := filepath.Join(s.t.TempDir(), "hub.backup")
	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--to", file)
	s.kill(s.nodes...)
	s.hub.stop(syscall.SIGTERM)
	s.hub.dir = filepath.Join(s.t.TempDir(), "hub")
	_, printed, err := s.hub.try("hub", "restore", "--from", file, "--data-dir", s.hub.dir)
	noError(s.t, err)
	expectMatch(s.t, printed, regexp.QuoteMeta(filepath.Join(s.hub.dir, "backups"))+" is missing")
	s.hub.start()
	s.refuses("the hub does not have them", "restore", shopName, "--key", s.key, "--dry-run")
	s.awaitShown(shopName, `shop/data-db-0 .* none\n`)
	list := s.hub.atoll("fleet", "site", "list")
	s.logf("%s", list)
	expectMatch(s.t, list, ` none .*the hub lacks`)

	s.start(s.nodes...)
	s.awaitShown(shopName, `Connected(.|\n)*shop/data-db-0 .* ago`)
	expectMatch(s.t, s.hub.atoll("fleet", "site", "backups", "repositories", shopName), `\n[0-9a-f]{16} +[1-9]`)
	s.awaitSelling()
}
