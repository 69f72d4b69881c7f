package install_test

import (
	"os"
	"strings"
	"testing"
)

func TestInstallHub(t *testing.T) {
	for _, kind := range []string{"debian", "alpine"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			b, s := newBox(t, kind), newServer(t)
			service, env := "etc/systemd/system/atoll-hub.service", "etc/systemd/system/atoll-hub.service.env"
			restart := "systemctl restart --no-block atoll-hub\n"
			if kind == "alpine" {
				service, env, restart = "etc/init.d/atoll-hub", "etc/atoll-hub/atoll-hub.env", "rc-service atoll-hub restart\n"
			}
			runs := func(name string, want []byte) {
				t.Helper()
				if b.read("usr/local/bin/"+name) != string(want) {
					t.Errorf("%s is not the expected binary", name)
				}
			}

			s.publish("", standins.v1)
			r := b.ok(b.install([]string{s.url()}, "hub", "--url", "https://hub.example", "--datastore", "postgres://u:secret@db/atoll"))
			contains(t, "output", r.out, "atoll-hub runs", "atoll fleet status")
			contains(t, "calls", b.calls(), restart)
			unit := b.read(service)
			contains(t, "service", unit, "/usr/local/bin/atoll-hub", "https://hub.example")
			lacks(t, "service", unit, "secret", "br_netfilter")
			contains(t, "environment", b.read(env), `ATOLL_HUB_DATASTORE="postgres://u:secret@db/atoll"`)
			if b.perm(env) != 0o600 || b.exists("etc/atoll") || b.exists("usr/local/bin/atoll-killall.sh") {
				t.Error("the environment is readable by others, or a node's files were installed")
			}
			runs("atoll", standins.v1Inside)
			shellcheck(t, b.path("usr/local/bin/atoll-hub-uninstall.sh"))

			// A node on the same machine gets a binary of its own, even of the same version, and leaves the hub running.
			b.ok(b.install([]string{s.url()}))
			lacks(t, "calls", b.calls(), "atoll-hub")
			if to, err := os.Readlink(b.path("usr/local/bin/atoll")); err == nil {
				t.Errorf("the node's binary is a link to %s", to)
			}

			s.publish("", standins.v2)
			b.ok(b.install(nil, "hub"))
			contains(t, "calls", b.calls(), restart)
			runs("atoll-hub", standins.v2Inside)
			runs("atoll", standins.v1Inside)
			if b.read(service) != unit || !strings.Contains(b.read(env), "secret") {
				t.Errorf("the upgrade lost the hub's settings:\n%s", b.read(service))
			}

			b.ok(b.run(nil, nil, nil, "/usr/local/bin/atoll-uninstall.sh", "--yes"))
			runs("atoll-hub", standins.v2Inside)
			b.ok(b.run(nil, nil, nil, "/usr/local/bin/atoll-hub-uninstall.sh"))
			for _, line := range b.tree() {
				if strings.Contains(line, "atoll") {
					t.Errorf("left behind: %s", line)
				}
			}
		})
	}
}

func TestHubThatDoesNotStayUp(t *testing.T) {
	b, s := newBox(t, "debian"), newServer(t)
	s.publish("", standins.v1)
	b.ok(b.run(nil, nil, nil, "/bin/sh", "-c", "mkdir -p /var/fake && touch /var/fake/crash"))
	r := b.install([]string{s.url(), "INSTALL_ATOLL_EXEC=hub --listen :443"})
	if r.code != 1 {
		t.Errorf("exit code %d", r.code)
	}
	contains(t, "output", r.out, "atoll-hub was installed, but does not stay up", "journalctl -u atoll-hub")
}
