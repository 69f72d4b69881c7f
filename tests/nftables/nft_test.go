// Package nftables_test runs the bundled nft beside those of Debian 12 and 13, in a network namespace of its own.
package nftables_test

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/host/hostcheck"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
)

// nft is the path of an nft binary.
type nft string

func (n nft) run(t *testing.T, args string) string {
	t.Helper()
	out, err := exec.Command(string(n), strings.Fields(args)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", filepath.Base(string(n)), args, err, out)
	}
	return string(out)
}

func (n nft) expect(t *testing.T, args, want string) {
	t.Helper()
	if got := n.run(t, args); !strings.Contains(got, want) {
		t.Errorf("%s %s printed\n%s\nwant %s", filepath.Base(string(n)), args, got, want)
	}
}

// debianNFT starts the nft of a Debian release with that release's libraries.
func debianNFT(t *testing.T, release, loaderFlags string) nft {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nft-"+release)
	checktest.NoError(t, os.WriteFile(path, []byte(`#!/bin/sh
ulimit -c 0
root=$ATOLL_NFTABLES/`+release+`/root
loader=$(find "$root" -type f -name 'ld-linux*')
libraries=${loader%/*}:$root/usr/lib/$(uname -m)-linux-gnu
exec "$loader" --library-path "$libraries" `+loaderFlags+` "$root/usr/sbin/nft" "$@"
`), 0o755))
	return nft(path)
}

func TestNFTBesideOtherVersions(t *testing.T) {
	if os.Getenv("ATOLL_NFTABLES") == "" {
		t.Skip("runs the nft of Debian 12 and 13: run `scripts/soak network/nftables`, or set ATOLL_NFTABLES")
	}
	// The whole process moves, because hostcheck takes the network namespace of any thread for the host's.
	if os.Getenv("NFT_TEST_NETNS") == "" {
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "NFT_TEST_NETNS=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET}
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		checktest.NoError(t, err)
		return
	}
	paths := checktest.Must(checktest.Must(bundle.Open(t.TempDir(), slog.New(slog.DiscardHandler))).Unpack())
	bundled := nft(filepath.Join(paths.Bin, "nft"))
	debian12, debian13 := debianNFT(t, "bookworm", ""), debianNFT(t, "trixie", "")
	builtOn13 := debianNFT(t, "trixie", "--preload "+filepath.Join(paths.Root, "lib/debian/nftcompat.so"))
	if debian13.run(t, "list ruleset") != "" {
		t.Fatal("this network namespace has rules, which the test would flush")
	}
	for name, row := range map[string]struct{ node, host nft }{
		"on Debian 12":                     {bundled, debian12},
		"on Debian 13":                     {bundled, debian13},
		"built on Debian 13, on Debian 12": {builtOn13, debian12},
	} {
		t.Run(name, func(t *testing.T) {
			debian13.run(t, "flush ruleset")
			shareKernel(t, row.node, row.host)
		})
	}
	t.Run("sets that only Debian 13 can write", func(t *testing.T) {
		debian13.run(t, "flush ruleset; add table ip new")
		debian13.run(t, "add set ip new seen { type ipv4_addr; last; elements = { 192.0.2.1 }; }")
		debian13.run(t, "add set ip new both { type ipv4_addr; counter; last; }")
		debian13.run(t, "add set ip new known { type ipv4_addr; counter; }")
		debian13.run(t, "add map ip new queues { typeof ip saddr : queue; }")
		bundled.run(t, "-f testdata/services.nft")
		bundled.run(t, "-f ../../pkg/network/policy/testdata/table.nft")
		bundled.run(t, "delete element ip kube-proxy nodeports { tcp . 30080 }")
		bundled.expect(t, "--json list table ip kube-proxy", `"10.43.0.10"`)
		bundled.expect(t, "list set ip new known", "counter")
	})
	t.Run("host check", func(t *testing.T) {
		debian13.run(t, "flush ruleset")
		debian13.run(t, "-f testdata/firewall.nft")
		before := debian13.run(t, "--handle list ruleset")
		if r := checkHost(t, bundled); r.Level != hostcheck.OK {
			t.Errorf("with the bundled nft: %+v", r)
		}
		if r := checkHost(t, debian12); r.Level != hostcheck.Fail || !strings.Contains(r.Detail, "segmentation fault") {
			t.Errorf("the crash of Debian 12's own nft is not reported: %+v", r)
		}
		if after := debian13.run(t, "--handle list ruleset"); after != before {
			t.Errorf("the check changed the host's rules from\n%s\nto\n%s", before, after)
		}
	})
}

// shareKernel lets each nft write and read beside the other's tables.
func shareKernel(t *testing.T, node, host nft) {
	host.run(t, "-f testdata/firewall.nft")
	firewall := host.run(t, "list table inet filter")
	for range 2 { // the second round also reads the node's own sets
		node.run(t, "-f testdata/services.nft")
		node.run(t, "-f ../../pkg/network/policy/testdata/table.nft")
	}
	node.run(t, "delete element ip kube-proxy nodeports { tcp . 30080 }")
	node.expect(t, "--json --terse list table ip kube-proxy", `"service-ips"`)
	node.expect(t, "--json list map ip kube-proxy service-ips", `"10.43.0.10"`)
	node.expect(t, "--json list table inet atoll-policy", `"known-4"`)
	node.expect(t, "list ruleset", `comment "blocklist"`)
	node.expect(t, "list ruleset", "typeof vlan id")

	host.expect(t, "list ruleset", firewall)
	host.expect(t, "list ruleset", "10.43.0.10 . tcp . 80 : goto till")
	host.expect(t, "list ruleset", `comment "Active ClusterIPs"`)
	host.run(t, "add element inet filter blocked { 192.0.2.9 }")
	host.run(t, "delete table inet filter")
	host.run(t, "-f testdata/firewall.nft")
	node.run(t, "delete table ip kube-proxy")
}

func checkHost(t *testing.T, n nft) hostcheck.Result {
	results := hostcheck.Run(t.Context(), hostcheck.Config{NFT: string(n), DataDir: t.TempDir()})
	return results[slices.IndexFunc(results, func(r hostcheck.Result) bool { return r.Name == "nftables" })]
}
