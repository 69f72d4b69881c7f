package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const sessionsApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: till}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      nodeSelector: {kubernetes.io/hostname: n4}
      containers: [{name: till, image: "registry.atoll.test/hello:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: till}
spec: {selector: {app: till}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: till}
spec: {minAvailable: 1, selector: {matchLabels: {app: till}}}
`

// sessionsSite is three servers and an agent. Users call one replica of the hub, and the site calls the other.
type sessionsSite struct {
	ctx        context.Context //nolint:containedctx // of the test
	lab        *lab.Lab
	site       *lab.Site
	h, ofUsers *hubProcess
	url        string // of ofUsers
	printer    string // a web page on the LAN
	ann        *person
}

func TestSessions(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.SSHD)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	s := &sessionsSite{ctx: ctx, lab: lab.New(t, lab.Options{Binary: binary(t), Nodes: 4, Servers: 3, RestartAfter: time.Second})}
	s.site = s.lab.Site(1)
	s.h, s.ofUsers = replicasInLab(t, s.lab)
	router, err := s.site.RouterPID()
	noError(t, err)
	lan, err := s.site.Node(1).Address().Prefix(24)
	noError(t, err)
	s.printer = lan.Addr().Next().String() + ":631"
	printer := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "paper jam")
	})}
	go func(l net.Listener) { _ = printer.Serve(l) }(listenerIn(t, router, s.printer))
	token := s.h.atoll("fleet", "site", "add", "store-1", "--servers", "0", "--label", "region=south")
	for i, n := range s.site.Nodes() {
		giveShell(t, n)
		settings := "hub-allow: [shell]\nkubelet-arg: [oom-score-adj=100]\n"
		if i < 3 {
			settings = fmt.Sprintf("hub: %s\nhub-token: %s\nhub-allow:\n  - shell\n  - reboot\n  - %s:631\n  - n4:10250\n  - localhost:22\n  - '*.default.svc:80'\n",
				s.h.url(), token, lan)
		}
		noError(t, n.WriteFile("/etc/atoll/config.yaml", []byte(settings), 0o600))
	}
	powerOn(ctx, t, s.site.Nodes()...)
	_, err = s.site.Node(1).ExecInput(ctx, []byte(sessionsApp), "atoll", "kubectl", "apply", "-f", "-")
	noError(t, err)
	s.url = relay(t, s.ofUsers)
	s.ann = newPerson(s.h, s.url, "ann", "admin", "")

	_ = t.Run("off until granted", s.offUntilGranted) && t.Run("every node has a shell", s.shells)
	if t.Failed() {
		return
	}
	t.Run("a terminal and its replay", s.terminalAndReplay)
	t.Run("tunnels", s.tunnels)
	t.Run("ssh's ProxyCommand", s.proxyCommand)
	t.Run("expiry and revocation", s.expiryAndRevocation)
	t.Run("reboots, and the loss of quorum", s.rebootsAndQuorum)
}

func (s *sessionsSite) offUntilGranted(t *testing.T) {
	s.ann.isRefused(t, "no grant gives ann the right shell", "ssh", "store-1/n1")
	if _, errs, _ := s.h.try("fleet", "tunnel", "store-1", s.printer, "--reason", "test"); !strings.Contains(errs, "no grant gives") {
		t.Errorf("the hub's administrator: %s", errs)
	}
	s.h.atoll("fleet", "user", "grant", "ann", "--role", "admin", "--sessions", "shell,tunnel,reboot", "--sites", "region=north")
	s.ann.isRefused(t, "no grant gives ann the right reboot", "site", "reboot", "store-1/n1")
	s.h.atoll("fleet", "user", "grant", "ann", "--role", "admin", "--sessions", "shell,tunnel,reboot", "--sites", "region=south")
	if _, errs, err := s.ann.try("", "fleet", "ssh", "store-1/n1"); exitCodeOf(err) != 2 || !strings.Contains(errs, "needs a reason") {
		t.Errorf("without a reason: %v %s", err, errs)
	}
}

func (s *sessionsSite) shells(t *testing.T) {
	for _, n := range s.site.Nodes() {
		s.ann.awaitShell(t, "store-1", n)
		log, err := n.ReadFile("/var/lib/atoll/agent/logs/sessions.log")
		found := regexp.MustCompile(`"session.open","user":"ann","session":"([^"]+)","kind":"shell".*"ticket 4711"`).FindSubmatch(log)
		if found == nil {
			t.Fatalf("the audit log of %s: %v\n%s", n.Hostname(), err, log)
		}
		awaitAudit(t, s.ofUsers, `"session.open","user":"ann","site":"store-1","session":"`+string(found[1]))
	}
	data := strings.Repeat("\x00\xff0123456789\n", 100_000)
	if out, errs, code := s.ann.runOn("store-1/n4", data, "cat; env >&2; exit 42"); out != data || code != 42 || strings.Contains(errs, "NOTIFY_SOCKET") {
		t.Errorf("exit code %d, %d of %d bytes: %s", code, len(out), len(data), errs)
	}
	noError(t, s.site.Node(4).WriteFile("/usr/bin/sh", []byte("#!/lab/bin/sh\nexec /lab/bin/sh \"$@\"\n"), 0o755))
	if out, errs, _ := s.ann.runOn("store-1/n4", "", "cat /proc/$PPID/oom_score_adj /proc/self/oom_score_adj"); out != "100\n0\n" {
		t.Errorf("the OOM scores of atoll and of a command: %q %s", out, errs)
	}
	s.ann.isRefused(t, "knows no node n9", "ssh", "store-1/n9")
	s.ann.isRefused(t, "there is no site store-9", "ssh", "store-9/n1")

	// An init script stops atoll, prints, and starts it again. Here the lab's init does the start.
	n := s.site.Node(4)
	noError(t, n.WriteFile("/usr/bin/timeout", []byte("#!/lab/bin/sh\nPATH=/lab/bin exec timeout \"$@\"\n"), 0o755))
	s.ann.runOn("store-1/n4", "", "kill $PPID; while [ -e /proc/$PPID ]; do sleep 0.1; done; echo starting && touch /run/restarted")
	eventually(t, time.Minute, "a command outliving atoll", func() error {
		_, err := onNode(t, n, "ls", "/run/restarted")
		return err
	})
	s.ann.awaitShell(t, "store-1", n)
}

func (s *sessionsSite) terminalAndReplay(t *testing.T) {
	screen := s.ann.onTerminal(t, 24, 80, "fleet", "ssh", "store-1/n2", "--reason", "look around")
	screen.shows("24 80", "stty size")
	screen.resize(41, 113)
	screen.shows("41 113", "stty size")
	_, err := screen.keys.WriteString(`stty -echo; echo secret"?"; until [ "$word" ]; do read -r word; done; exit ${#word}` + "\n")
	noError(t, err)
	screen.shows("secret?", "")
	_, err = screen.keys.WriteString("hunter2\n")
	noError(t, err)
	select {
	case err := <-screen.ended:
		if exitCodeOf(err) != 7 {
			t.Errorf("%v, want exit code 7", err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the shell does not end")
	}
	var id string
	eventually(t, 10*time.Second, "the recording", func() error {
		list := s.ann.atoll("fleet", "recording", "list", "store-1")
		found := regexp.MustCompile(`(?m)^(\S+) +ann +store-1/n2 .*exit code 7 +look around`).FindStringSubmatch(list)
		if found == nil {
			return errors.New(list)
		}
		id = found[1]
		return nil
	})
	if cast := s.ann.atoll("fleet", "recording", "replay", "--cast", id); !strings.Contains(cast, `"r","113x41"`) || strings.Contains(cast, "hunter2") {
		t.Errorf("the asciicast:\n%s", cast)
	}
	auditor := newPerson(s.h, relay(t, s.h), "audrey", "admin", "") // at the other replica
	if _, errs, _ := auditor.try("", "fleet", "recording", "replay", id); !strings.Contains(errs, "may replay no recording") {
		t.Errorf("without the right: %s", errs)
	}
	s.h.atoll("fleet", "user", "grant", "audrey", "--role", "viewer", "--sessions", "replay")
	eventually(t, 10*time.Second, "the replay", func() error {
		if out, errs, _ := auditor.try("", "fleet", "recording", "replay", id); !strings.Contains(out, "41 113") {
			return errors.New(out + errs)
		}
		return nil
	})
}

func (s *sessionsSite) tunnels(t *testing.T) {
	if page := s.ann.fetchThrough(t, "store-1", s.printer, "/"); page != "paper jam" {
		t.Errorf("the printer: %q", page)
	}
	available(t, s.site.Node(1), "default", "till")
	eventually(t, 30*time.Second, "the Service", func() error {
		out, errs, err := s.ann.try("GET / HTTP/1.0\r\n\r\n", "fleet", "tunnel", "store-1", "till.default.svc.cluster.local:80", "--stdio", "--reason", "test")
		if err != nil || !strings.Contains(out, "200 OK") {
			return fmt.Errorf("%w: %s%s", err, out, errs)
		}
		return nil
	})
	if page := s.ann.fetchThrough(t, "store-1", "n4:10250", "/"); !strings.Contains(page, "HTTPS server") {
		t.Errorf("the kubelet of n4: %q", page)
	}
	s.ann.isRefused(t, "is not on the allow list", "tunnel", "store-1", strings.Replace(s.printer, "631", "632", 1))
	s.ann.isRefused(t, "is not on the allow list of node n4", "tunnel", "store-1/n4", s.printer)
	s.ann.isRefused(t, "connection refused", "tunnel", "store-1", "n2:631", "--stdio")
}

// The node's sshd listens on loopback only.
func (s *sessionsSite) proxyCommand(t *testing.T) {
	n, key := s.site.Node(2), newSSHKey(t)
	installSSHD(t, n, readText(t, key+".pub"))
	_, err := onNode(t, n, "sh", "-c", "echo ListenAddress 127.0.0.1 >>/etc/ssh/sshd_config")
	noError(t, err)
	replaceHostKey(t, n)
	ssh := exec.CommandContext(s.ctx, "ssh", "-F", "none", "-i", key, "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=accept-new",
		"-o", "UserKnownHostsFile="+key+".hosts", "-o", "ProxyCommand=sh -c '"+binary(t)+` fleet tunnel "store-1/${0%%%%.*}" localhost:%p --stdio' %h`,
		"root@n2.store-1", "hostname; echo $SSH_CONNECTION")
	ssh.Env = append(s.ann.command(s.ctx).Env, "ATOLL_REASON=backup")
	if out, err := ssh.CombinedOutput(); err != nil || !strings.Contains(string(out), "n2\n127.0.0.1 ") {
		t.Errorf("%v: %s", err, out)
	}
}

func (s *sessionsSite) expiryAndRevocation(t *testing.T) {
	const stubborn = "trap '' HUP; echo $$; exec /lab/bin/sleep 600"
	ends := func(why, pid string, ended func() string, began time.Time) {
		t.Helper()
		if errs := ended(); !strings.Contains(errs, why) {
			t.Errorf("want %q: %s", why, errs)
		}
		t.Logf("%s: the client ended after %s", why, time.Since(began).Round(time.Millisecond))
		eventually(t, 10*time.Second, "the end of the process", func() error {
			_, err := onNode(t, s.site.Node(4), "sh", "-c", "[ ! -e /proc/"+pid+" ]")
			return err
		})
	}
	pid, ended := s.ann.openSession(t, "ssh", "--for", "3s", "store-1/n4", stubborn)
	ends("the session has expired", pid, ended, time.Now())

	bob := newPerson(s.h, s.url, "bob", "viewer", "")
	for _, revoke := range [][]string{{"kubectl", "delete", "grant", "user-bob-admin-sessions"}, {"fleet", "user", "delete", bob.id}} {
		s.h.atoll("fleet", "user", "grant", "bob", "--role", "admin", "--sessions", "shell,tunnel")
		bob.awaitShell(t, "store-1", s.site.Node(4))
		pid, ended = bob.openSession(t, "ssh", "store-1/n4", stubborn)
		_, listenerEnded := bob.openSession(t, "tunnel", "store-1", s.printer)
		s.h.atoll(revoke...)
		began := time.Now()
		ends("access was revoked", pid, ended, began)
		ends("access was revoked", pid, listenerEnded, began)
	}
}

func (s *sessionsSite) rebootsAndQuorum(t *testing.T) {
	available(t, s.site.Node(1), "default", "till")
	s.ann.isRefused(t, "PodDisruptionBudget default/till allows 0", "site", "reboot", "store-1/n4")
	s.ann.isRefused(t, "reboot is not on the allow list of node n4", "site", "reboot", "store-1/n4", "--force")
	leader := func() (*lab.Node, []*lab.Node) {
		name, servers := s.h.kubectl("get", "site", "store-1", "-o", "jsonpath={.status.node}"), s.site.Nodes()[:3]
		i := slices.IndexFunc(servers, func(n *lab.Node) bool { return n.Hostname() == name })
		first := servers[i]
		return first, slices.Delete(servers, i, i+1)
	}
	first, others := leader()
	s.reboot(t, first)
	eventually(t, time.Minute, "the next reboot's refusal", func() error {
		_, errs, err := s.ann.try("", "fleet", "site", "reboot", "store-1/"+others[0].Hostname(), "--reason", "test")
		if err == nil {
			t.Fatal("a second server reboots")
		}
		if !strings.Contains(errs, "would lose its quorum, because "+first.Hostname()+" does not answer") {
			return errors.New(errs)
		}
		return nil
	})

	// The second leader loses power too, so the hub is left with a channel that nobody has closed.
	second, _ := leader()
	survivor := slices.DeleteFunc(others, func(n *lab.Node) bool { return n.Hostname() == second.Hostname() })[0]
	noError(t, second.Kill(s.ctx))
	began := time.Now()
	s.ann.awaitShell(t, "store-1", survivor)
	t.Logf("a shell %s after the loss of quorum", time.Since(began).Round(time.Second))
	name := "store-1/" + survivor.Hostname()
	if out, errs, code := s.ann.runOn(name, "", "atoll kubectl create namespace probe --request-timeout 5s"); code != 1 {
		t.Errorf("the API takes writes: exit code %d: %s%s", code, out, errs)
	}
	s.ann.awaitShell(t, "store-1", s.site.Node(4))
	s.ann.isRefused(t, "the site's state is unknown", "site", "reboot", name)

	// After the reboot the survivor has no quorum and nothing in memory.
	s.reboot(t, survivor, "--force")
	noError(t, survivor.Start(s.ctx))
	began = time.Now()
	s.ann.awaitShell(t, "store-1", survivor)
	t.Logf("a shell %s after a start without quorum", time.Since(began).Round(time.Second))

	// The API server still answers reads, from its own copy of the datastore. A firewall ends that too.
	pid, err := survivor.FindProcess("atoll")
	noError(t, err)
	fromOutside{t, pid}.nft("add table inet down; add chain inet down api { type filter hook input priority -20; }; " +
		"add rule inet down api tcp dport { 6443, 6444 } reject with tcp reset")
	if out, errs, code := s.ann.runOn(name, "", "atoll kubectl get nodes"); code != 1 || !strings.Contains(errs, "refused") {
		t.Errorf("kubectl in a shell without an API: exit code %d: %s%s", code, out, errs)
	}
	if page := s.ann.fetchThrough(t, "store-1", s.printer, "/"); page != "paper jam" {
		t.Errorf("the printer: %q", page)
	}
	eventually(t, 30*time.Second, "the site counting as away", func() error {
		if phase := s.h.kubectl("get", "site", "store-1", "-o", "jsonpath={.status.phase}"); phase != "Away" {
			return errors.New(phase)
		}
		return nil
	})
	if _, errs, _ := s.ann.try("", "fleet", "site", "diagnose", "store-1"); !strings.Contains(errs, "atoll fleet ssh "+name) {
		t.Errorf("the diagnosis does not name the survivor: %s", errs)
	}

	_, ended := s.ann.openSession(t, "ssh", name, "echo open; /lab/bin/sleep 600")
	s.h.atoll("fleet", "site", "revoke", "store-1", "--reason", "stolen", "--yes")
	if errs := ended(); !strings.Contains(errs, "session ended") {
		t.Errorf("a shell at a revoked site: %s", errs)
	}
	s.ann.isRefused(t, "was revoked", "ssh", name)
}

// reboot leaves the node off: the lab has no firmware that would start it again.
func (s *sessionsSite) reboot(t *testing.T, n *lab.Node, flags ...string) {
	t.Helper()
	out, errs, err := s.ann.try("", append([]string{"fleet", "site", "reboot", "store-1/" + n.Hostname(), "--reason", "kernel update"}, flags...)...)
	if t.Logf("%s%s", errs, out); err != nil {
		t.Fatal(err)
	}
	eventually(t, 30*time.Second, n.Hostname()+" going down", func() error {
		if _, err := onNode(t, n, "true"); err == nil {
			return errors.New("it still runs")
		}
		return nil
	})
}
