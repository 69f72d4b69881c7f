package fleet_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const scratchPod = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: scratch}
spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: scratch}
spec:
  nodeSelector: {kubernetes.io/hostname: NODE}
  containers: [{name: pause, image: "registry.k8s.io/pause:3.10.2", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: scratch}}]
`

// One machine is retired three times: as the leader, as a locked server, and as an unencrypted agent.
func TestShopRetiresNodes(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.TPM)
	s := openShop(t, shopOptions{encrypt: "tpm"})
	n := s.vipHolder()
	other := s.others(n)[0]
	replay := s.recordMarker(other)
	s.retireLeader(n, other)
	s.retireLockedServer(n, other)
	s.retireAgent(n, other)
	s.wantAllSales()

	s.hubSays(`ENCRYPTION\n(n\d +server +yes .* tpm\n){2}\n`, "fleet", "site", "show", shopName)
	s.awaitRetirements(3, "end of lease", "destroyed", "kept", "deleted")
	eventually(t, 2*time.Minute, "no NodeDown alert", func() error {
		out, err := s.hub.ask("fleet", "alerts")
		if strings.Contains(out, "NodeDown") {
			return errors.New(out)
		}
		return err
	})

	backup, restored := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "hub")
	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--to", backup)
	s.hub.stop(syscall.SIGTERM)
	s.hub.atoll("hub", "restore", "--from", backup, "--data-dir", restored)
	s.hub.dir = restored
	s.hub.start()
	replay()
}

// scriptSays matches the output of a script, followed by "exit CODE".
func (s *shop) scriptSays(n *lab.Node, script string, patterns ...string) {
	s.t.Helper()
	out, err := n.Exec(s.t.Context(), "sh", "-c", "exec 2>&1; "+script+"; echo exit $?")
	noError(s.t, err)
	s.logf("%s# %s\n%s", n.Hostname(), script, out)
	expectMatch(s.t, out, patterns...)
}

func (s *shop) awaitScript(n *lab.Node, script string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, script, func() error {
		_, err := n.Exec(s.t.Context(), "sh", "-c", script)
		return err
	})
}

func (s *shop) awaitRetirements(count int, facts ...string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the audit trail", func() error {
		log, err := os.ReadFile(filepath.Join(s.hub.dir, "audit-fleet.log"))
		if strings.Count(string(log), "node.retire") != count || !mentions(string(log), facts...) {
			return errors.Join(err, errors.New(string(log)))
		}
		return nil
	})
}

func (s *shop) moveDatabaseTo(n, other *lab.Node) {
	if s.databaseNode(n) != n {
		rest := other.Hostname() + " " + s.others(n, other)[0].Hostname()
		s.scriptSays(n, "atoll kubectl cordon "+rest+" && atoll kubectl -n shop delete pod db-0", "exit 0")
		s.databaseNode(n)
		s.scriptSays(n, "atoll kubectl uncordon "+rest+" && atoll kubectl -n shop wait --for condition=Ready --timeout 2m pod/db-0", "exit 0")
		s.awaitWhole()
	}
	s.awaitSelling()
}

func (s *shop) retireLeader(n, other *lab.Node) {
	name := n.Hostname()
	s.moveDatabaseTo(n, other)
	s.scriptSays(other, "atoll node retire n9 --yes", "no node n9", "exit 1")
	s.scriptSays(other, "atoll node retire "+name, "shop/db runs only on", "add --yes", "exit 2")
	began := time.Now()
	s.scriptSays(other, "atoll node retire --yes --timeout 3s "+name, "not retired yet", "exit 1")
	noError(s.t, s.site.CutWAN())
	s.awaitScript(n, "atoll node retire; [ $? = 2 ]")
	s.scriptSays(n, "atoll node retire --yes --timeout 2m --reason 'end of lease'", "disk key is destroyed", "exit 0")
	s.awaitScript(other, "atoll kubectl get node "+name+" 2>&1 | grep NotFound")
	noError(s.t, s.site.HealWAN())
	s.awaitSelling()
	s.logf("the leader with the database retired in %s; no sales for %v", time.Since(began).Round(time.Second), s.sales.outages(began))
	s.scriptSays(other, "atoll node retire --yes "+name, "is retired", "exit 0")
	s.scriptSays(other, "atoll node retire --yes --force --abandon-volumes", "lose its quorum", "exit 1")

	s.withoutRefusal("a boot of the retired server", func() {
		s.kill(n)
		s.start(n)
		s.awaitScript(n, "atoll status | grep destroyed")
	})
	s.scriptSays(other, "atoll status; atoll volume list; atoll member list", `STATE\n(.* voter .*\n){2}exit 0`)
	s.awaitRetirements(1)
	s.hook.wantMessages("NodeDown", 0)
}

func (s *shop) retireLockedServer(n, other *lab.Node) {
	s.replace(n)
	s.awaitWhole()
	s.hubSays(`(n\d +server +yes .* tpm\n){3}`, "fleet", "site", "show", shopName)
	s.hubSays(`UNENCRYPTED\s*$`, "fleet", "site", "list", "--unencrypted")
	s.moveDatabaseTo(n, other)
	began := time.Now()
	s.kill(n)
	noError(s.t, n.Configure(func(c *lab.Config) { c.TPM = false }))
	s.start(n)
	s.hubSays(n.Hostname()+` +server +locked`, "fleet", "site", "show", shopName)
	s.awaitSelling() // the database leaves the locked server, although the machine answers on the LAN
	s.logf("the database's server is locked; no sales for %v", s.sales.outages(began))
	expectMatch(s.t, s.hub.kubectl("get", "--raw", "/v1/metrics/sites"), `node_encrypted\{.*mode="tpm".*\} 1`, `node_locked\{.*\} 1`)
	s.hubSays("disk is locked", "fleet", "alerts")
	s.hubSays(n.Hostname()+" has a locked disk", "fleet", "site", "show", shopName)
	s.scriptSays(other, "atoll node retire --yes "+n.Hostname(), "add --unreachable", "exit 1")
	s.scriptSays(other, "atoll node retire --yes --timeout 1m --unreachable "+n.Hostname(), "may still hold keys", "exit 0")
	noError(s.t, n.Stop(s.t.Context()))
	s.scriptSays(n, "atoll node retire --local --yes && ! ls /var/lib/atoll.vault/owner.age", "disk key is destroyed", "exit 0")
}

func (s *shop) retireAgent(n, other *lab.Node) {
	const env = "/etc/default/atoll"
	name := n.Hostname()
	token, err := other.Exec(s.t.Context(), "sh", "-c", "atoll token agent 2>/dev/null")
	noError(s.t, err)
	noError(s.t, n.Configure(func(c *lab.Config) {
		c.Role, c.Env, c.Args = "agent", nil, []string{"--token-file", "/etc/atoll/token"}
	}))
	noError(s.t, n.Blank(s.t.Context()))
	noError(s.t, errors.Join(n.WriteFile("/etc/atoll/token", []byte(token), 0o600), n.WriteFile(env, []byte("TZ=UTC\nATOLL_TOKEN="+token), 0o600)))
	s.start(n)
	_, err = other.ExecInput(s.t.Context(), []byte(strings.Replace(scratchPod, "NODE", name, 1)), "atoll", "kubectl", "create", "-f", "-")
	noError(s.t, err)
	s.on(other, "kubectl", "wait", "--for", "condition=Ready", "--timeout", "2m", "pod/scratch")
	s.hubSays(shopName+` +Connected +3 +`+name, "fleet", "site", "list", "--unencrypted")
	s.withoutRefusal("an agent's retirement", func() {
		s.scriptSays(n, "atoll node retire "+other.Hostname(), "only itself", "exit 1")
		s.scriptSays(n, "atoll node retire --yes", "local volumes default/scratch", "recreate pod default/scratch", "add --force", "exit 1")
		for range 2 {
			s.scriptSays(n, "atoll node retire --yes --timeout 1m --force --abandon-volumes", "deletion is not erasure", "exit 0")
		}
	})
	s.kill(n)
	s.start(n)
	s.awaitScript(n, "atoll status | grep 'is retired'")
	s.scriptSays(n, "cat "+env+"; grep -rls '^-----BEGIN .*PRIVATE KEY' /var/lib/atoll/agent/[!c]* /var/lib/atoll/agent/cred /var/lib/kubelet; test -e /etc/atoll/token", `^TZ=UTC\nexit 1`)
}

// recordMarker sends a marker through a shell, and looks for it in the hub's database. replay checks the recording.
func (s *shop) recordMarker(n *lab.Node) (replay func()) {
	const marker = "typed-marker-4711-"
	giveShell(s.t, n)
	user := newPerson(s.hub, relay(s.t, s.hub), "rita", "admin", "")
	s.hub.atoll("fleet", "user", "grant", "rita", "--role", "admin", "--sessions", "shell")
	eventually(s.t, time.Minute, "a shell", func() error {
		if out, errs, _ := user.runOn(shopName+"/"+n.Hostname(), marker, "cat # "+marker); out != marker {
			return errors.New(out + errs)
		}
		return nil
	})
	_, rows, _ := strings.Cut(user.atoll("fleet", "recording", "list", shopName), "\n")
	id, _, _ := strings.Cut(rows, " ")
	replay = func() {
		eventually(s.t, time.Minute, "the replay", func() error {
			if out, errs, _ := user.try("", "fleet", "recording", "replay", id); !strings.Contains(out, marker) {
				return errors.New(out + errs)
			}
			return nil
		})
	}
	replay()
	var files []byte
	for _, name := range []string{"sites.db", "sites.db-wal"} {
		data, err := os.ReadFile(filepath.Join(s.hub.dir, name))
		noError(s.t, err)
		files = append(files, data...)
	}
	for text, want := range map[string]bool{id + "-000000": true, marker: false, base64.StdEncoding.EncodeToString([]byte(marker)): false} {
		if bytes.Contains(files, []byte(text)) != want {
			s.t.Errorf("%q is in the hub's database: %t", text, !want)
		}
	}
	return replay
}
