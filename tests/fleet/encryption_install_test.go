package fleet_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestEncryptedInstall installs a server and an agent. The lab then starts atoll without arguments or variables, so all
// settings must come from the encrypted environment file.
func TestEncryptedInstall(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.TPM, tier.SecondRelease)
	released := releases.V02.Binary(t)
	installer, err := os.ReadFile("../../scripts/install.sh")
	noError(t, err)
	l := lab.New(t, lab.Options{
		Binary: binary(t), Nodes: 2, DiskMB: 3000, Encrypt: "peers", Images: []string{}, Files: map[string]string{"/install.sh": string(installer)},
	})
	server, agent := l.Site(1).Node(1), l.Site(1).Node(2)
	token, err := sitetoken.Generate("shop", 1, time.Time{})
	noError(t, err)
	tokens := map[string]string{"server": token.Full(), "agent": token.Agents().Full()}
	const install = "mkdir -p /run/systemd/system; INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_SKIP_ENABLE=true sh /install.sh "
	for role, n := range map[string]*lab.Node{"server": server, "agent": agent} {
		var env []string
		noError(t, n.Configure(func(c *lab.Config) { env, c.Env, c.Args = c.Env, nil, nil }))
		noError(t, n.PowerOn(t.Context()))
		awaitNodeOutput(t, n, "export "+strings.Join(env, " ")+"; "+install+role+" --token "+tokens[role], `(?s)are encrypted.*installed;`)
		noError(t, n.Kill(t.Context()))
		noError(t, n.PowerOn(t.Context()))
		awaitNodeOutput(t, n, install+"&& grep saved_role /etc/atoll/install.conf", "saved_role='"+role) // begins locked
		noError(t, n.Start(t.Context()))
	}
	awaitNodeOutput(t, server, diskModes, "^peers peers$")
	for _, n := range l.Site(1).Nodes() {
		awaitNodeOutput(t, n, "atoll status", "^OK")
		if readable := readableOnDisk(t, n, tokens); len(readable) > 0 {
			t.Errorf("the disk of %s shows the token of %q", n.Name(), readable)
		}
	}

	old, err := os.ReadFile(released)
	noError(t, err)
	noError(t, server.WriteFile("/old", old, 0o755))
	awaitNodeOutput(t, server, "atoll upgrade --to /old --yes", "cannot unlock this node's encrypted disk\nTry: +choose a newer")
	awaitNodeOutput(t, server, "export INSTALL_ATOLL_LOCAL_FILE=/old; "+install, "cannot unlock an encrypted disk")

	noError(t, l.Kill(t.Context(), server, agent))
	noError(t, server.PowerOn(t.Context()))
	awaitNodeOutput(t, server, "/old server", "required key not available")
	noError(t, agent.Start(t.Context()))
	awaitNodeOutput(t, agent, "atoll status", "locked: no share came from n1")
	// Wrong records stand for addresses that changed during the power cut.
	for _, n := range l.Site(1).Nodes() {
		_, err = n.Exec(t.Context(), "sed", "-i", `s/\("address": ".*\.\)[0-9]*"/\1222"/`, "/var/lib/atoll.vault/keys.json")
		noError(t, err)
	}
	noError(t, server.Start(t.Context()))
	awaitUnlocked(t, server, "the TPM and node n2")
	awaitUnlocked(t, agent, "the TPM and node n1")
	awaitNodeOutput(t, agent, "atoll status", "^OK")

	noError(t, agent.Stop(t.Context()))
	awaitNodeOutput(t, agent, "ln -s /lab/bin/sh /bin/sh; atoll-uninstall.sh --yes; ls -d /var/lib/atoll* /etc/atoll /var/lib/kubelet 2>/dev/null; grep vault /proc/self/mountinfo",
		"atoll is removed\n$")
}
