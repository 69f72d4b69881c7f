package ports_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/goldentest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

var update = goldentest.Update

func TestReferenceIsCurrent(t *testing.T) {
	defaults := config.Default()
	reference := "| Port | Address | Reached from | Purpose |\n|---|---|---|---|\n"
	security := "| Port | Address | Purpose | Access control |\n|---|---|---|---|\n"
	for _, p := range ports.Table(defaults.HTTPSPort) {
		reference += fmt.Sprintf("| %s | %s | %s | %s |\n", p, p.Address, p.Clients, strings.ReplaceAll(p.Purpose, "](docs/", "](../"))
		if p.Address != ports.Loopback {
			security += fmt.Sprintf("| %s | %s | %s | %s |\n", p, p.Address, p.Purpose, p.Protection)
		}
	}
	generated := regexp.MustCompile(`(?m)^\| Port \|.*\n(\|.*\n)+`)
	for path, want := range map[string]string{"../../../docs/reference/ports-and-files.md": reference, "../../../SECURITY.md": security} {
		page, err := os.ReadFile(path)
		if err == nil && *update {
			page = generated.ReplaceAllLiteral(page, []byte(want))
			err = os.WriteFile(path, page, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		if string(generated.Find(page)) != want {
			t.Errorf("the table of ports in %s is stale: run scripts/reference", path)
		}
	}
}

func TestFirewallCommands(t *testing.T) {
	f := ports.Firewall{APIPort: 7443, PodRange: netip.MustParsePrefix("172.20.0.0/16")}
	for _, commands := range []string{f.UFW(), f.Firewalld()} {
		got := strings.Join(regexp.MustCompile(`\d+/(tcp|udp)`).FindAllString(commands, -1), " ")
		if got != "80/tcp 443/tcp 7443/tcp 6443/udp 8472/udp 51820/udp 10270/udp 10250/tcp 10269/tcp" || !strings.Contains(commands, "172.20.0.0/16") {
			t.Errorf("got %s", commands)
		}
	}
}

func TestFirewalldOpensPortsInTheZoneOfTheInterface(t *testing.T) {
	const firewallCmd = `firewall-cmd() { case $1 in
		--get-zone-of-interface=eth1) echo shop ;; --get-zone-of-interface=*) return 2 ;; --get-default-zone) echo public ;; *) echo "$*" ;;
	esac; }; `
	for name, want := range map[string]string{
		"eth1": "--permanent --zone=shop --add-port=", "eth2": "--permanent --zone=public --add-port=", "a;b": "--permanent --add-port=",
	} {
		f := ports.Firewall{APIPort: 6443, PodRange: netip.MustParsePrefix("10.42.0.0/16"), Interface: name}
		out, err := exec.Command("bash", "-c", firewallCmd+f.Firewalld()).CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
