package fleet_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

const (
	sshdPackages = "../../out/peers/sshd/root"
	// adminPassword needs quoting in CSV and in a shell, and is not ASCII.
	adminPassword = `k7;"Zü'$(x) pass`
)

var machineLogs = []string{"/var/log/sshd.log", "/var/log/sudo.log", "/var/log/atoll.log", "/var/log/atoll-agent.log"}

// machinesWithSSHD starts a hub and the blank machines of one shop. key is the path of a private key that they accept.
func machinesWithSSHD(ctx context.Context, t *testing.T, count int) (h *hubProcess, nodes []*lab.Node, key string) {
	t.Helper()
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: count, Images: []string{}})
	h, nodes, key = hubInLab(t, l), l.Site(1).Nodes(), newSSHKey(t)
	h.start()
	router, err := l.Site(1).RouterPID()
	noError(t, err)
	// As in a shop, nothing beyond the uplink can open a connection to the LAN. The host has a route of its own.
	fromOutside{t, router}.nft("-f", write(t, `table ip shop {
	chain inbound {
		type filter hook forward priority -10; policy accept;
		iifname "wan0" tcp flags & (syn | ack) == syn reject
	}
}
`))
	for _, n := range nodes {
		noError(t, n.PowerOn(ctx))
		blankBox(t, n, os.DevNull) // the machines learn the hub's CA over SSH
		installSSHD(t, n, readText(t, key+".pub"))
		t.Cleanup(func() {
			for _, log := range machineLogs {
				if text, err := n.ReadFile(log); t.Failed() && err == nil {
					t.Logf("%s %s:\n%s", n.Name(), log, tail(string(text), 15))
				}
			}
		})
	}
	return h, nodes, key
}

func csvCell(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }

func runOnHost(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).Output()
	if err != nil {
		t.Fatalf("%s: %v", argv[0], err)
	}
	return strings.TrimSpace(string(out))
}

func newSSHKey(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	runOnHost(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path)
	return path
}

func readText(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	noError(t, err)
	return string(data)
}

func writeOnNode(t *testing.T, n *lab.Node, mode os.FileMode, files map[string]string) {
	t.Helper()
	for path, text := range files {
		noError(t, n.WriteFile(path, []byte(text), mode))
	}
}

// installSSHD gives a blank machine Debian's sshd and sudo. root logs in with a key; admin logs in with that key or a
// password, and sudo asks admin for the password.
func installSSHD(t *testing.T, n *lab.Node, publicKey string) {
	t.Helper()
	root, err := filepath.Abs(sshdPackages)
	noError(t, err)
	glob := func(patterns ...string) (paths []string) {
		for _, pattern := range patterns {
			found, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
			paths = append(paths, found...)
		}
		return paths
	}
	programs := glob("usr/sbin/sshd", "usr/lib/openssh/sshd-*", "usr/bin/sudo", "usr/libexec/sudo/sudoers.so",
		"lib/*/security/pam_unix.so", "usr/lib/*/security/pam_unix.so")
	if len(programs) == 0 {
		t.Fatal("sshd is missing: scripts/deps sshd")
	}
	ldd := exec.Command("ldd", programs...)
	ldd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(glob("lib/*-linux-gnu", "usr/lib/*-linux-gnu", "usr/libexec/sudo"), ":"))
	needs, err := ldd.Output()
	if err != nil {
		t.Fatalf("ldd: %v", err)
	}
	for _, found := range library.FindAllStringSubmatch(string(needs), -1) {
		programs = append(programs, found[1])
	}
	slices.Sort(programs)
	for _, path := range slices.Compact(programs) {
		from := path
		if _, err := os.Stat(strings.TrimPrefix(path, root)); err == nil && strings.Contains(filepath.Base(path), "libc.so") {
			from = strings.TrimPrefix(path, root) // the C library must be the build of the host's loader
		}
		writeOnNode(t, n, 0o755, map[string]string{strings.TrimPrefix(path, root): readText(t, from)})
	}
	hash := runOnHost(t, "openssl", "passwd", "-6", adminPassword)
	const pam = "auth required pam_unix.so\naccount required pam_unix.so\nsession required pam_unix.so\n"
	writeOnNode(t, n, 0o644, map[string]string{
		"/etc/passwd":              "root:x:0:0::/root:/lab/bin/sh\nsshd:x:100:65534::/run/sshd:/bin/false\nadmin:x:1000:65534::/home:/lab/bin/sh\n",
		"/etc/pam.d/sshd":          pam,
		"/etc/pam.d/sudo":          pam,
		"/etc/ssh/authorized_keys": publicKey,
		"/etc/ssh/sshd_config": "HostKey /etc/ssh/host_key\nAuthorizedKeysFile /etc/ssh/authorized_keys\nUsePAM yes\nLogLevel DEBUG1\n" +
			"SetEnv PATH=/usr/local/bin:/usr/sbin:/usr/bin:/lab/bin\n",
	})
	writeOnNode(t, n, 0o440, map[string]string{
		"/etc/shadow":  "root:*:19000::::::\nadmin:" + hash + ":19000::::::\n",
		"/etc/sudoers": "Defaults logfile=/var/log/sudo.log, !fqdn, secure_path=/usr/local/bin:/usr/sbin:/usr/bin:/lab/bin\nadmin ALL=(ALL) ALL\n",
	})
	if _, err := onNode(t, n, "sh", "-c", "chmod 4755 /usr/bin/sudo && mkdir -p /run/sshd"); err != nil {
		t.Fatal(err)
	}
	replaceHostKey(t, n)
}

// replaceHostKey starts sshd, or restarts it, with a new host key.
func replaceHostKey(t *testing.T, n *lab.Node) {
	t.Helper()
	writeOnNode(t, n, 0o600, map[string]string{"/etc/ssh/host_key": readText(t, newSSHKey(t))})
	const restart = `if [ -e /run/sshd.pid ]; then kill "$(cat /run/sshd.pid)"; while [ -e /run/sshd.pid ]; do sleep 0.1; done; fi
		/usr/sbin/sshd -E /var/log/sshd.log && timeout 10 sh -c 'until [ -e /run/sshd.pid ]; do sleep 0.1; done'`
	if _, err := onNode(t, n, "sh", "-c", restart); err != nil {
		t.Fatal(err)
	}
}

// startSSHAgent returns the socket of an agent that holds a key.
func startSSHAgent(t *testing.T, key string) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "agent")
	agent := exec.Command("ssh-agent", "-D", "-a", socket)
	if err := agent.Start(); err != nil {
		t.Fatalf("%v: scripts/deps sshd", err)
	}
	t.Cleanup(func() { _, _ = agent.Process.Kill(), agent.Wait() })
	eventually(t, 10*time.Second, "ssh-add", func() error { return exec.Command("env", "SSH_AUTH_SOCK="+socket, "ssh-add", key).Run() })
	return socket
}

// enroller is the person who runs `atoll fleet enroll`.
type enroller struct {
	h       *hubProcess
	home    string
	env     []string
	in      []string     // leads into the network that the person is in
	printed bytes.Buffer // by all runs
}

// leaveShop makes the person a user at the hub's end of the uplink, who has only a grant for tunnels.
func (e *enroller) leaveShop() {
	ann := newPerson(e.h, e.h.url(), "ann", "operator", "")
	e.h.atoll("fleet", "user", "grant", "ann", "--role", "operator", "--sessions", "tunnel")
	e.in, e.env = e.h.in, append(e.env, "ATOLL_FLEET_KUBECONFIG=", "XDG_CONFIG_HOME="+filepath.Join(ann.home, ".config"))
}

type enrolResult struct {
	Node, State, Detail, Remedy string
	Changed                     bool
}

// command takes the file on standard input, so that any password found under home was put there by the command.
func (e *enroller) command(ctx context.Context, csv string, flags ...string) *exec.Cmd {
	argv := slices.Concat(e.in, []string{binary(e.h.t), "fleet", "enroll", "-f", "-", "-o", "json", "--wait", "4m"}, flags)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + e.home, "ATOLL_FLEET_KUBECONFIG=" + e.h.kubeconfig()}, e.env...)
	cmd.Stdin = strings.NewReader(csv)
	return cmd
}

// expect runs the command, and compares the exit code and each machine's "STATE: DETAIL" with a prefix.
func (e *enroller) expect(ctx context.Context, csv string, flags []string, code int, want ...string) []enrolResult {
	t := e.h.t
	t.Helper()
	cmd := e.command(ctx, csv, flags...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	fmt.Fprint(&e.printed, &out, &errs)
	t.Logf("enroll %s:\n%s", strings.Join(flags, " "), &errs)
	var results []enrolResult
	err := json.Unmarshal(out.Bytes(), &results)
	matches := slices.EqualFunc(results, want, func(r enrolResult, w string) bool { return strings.HasPrefix(r.State+": "+r.Detail, w) })
	if err != nil || !matches || cmd.ProcessState.ExitCode() != code {
		t.Fatalf("got exit code %d and\n%s\nwant %d and %q", cmd.ProcessState.ExitCode(), &out, code, want)
	}
	return results
}

// sampleCommandLines collects the command lines of the machines' processes until stop is called.
func sampleCommandLines(t *testing.T, nodes []*lab.Node) (stop func() string) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan string, 1)
	go func() {
		seen := map[string]bool{}
		var all strings.Builder
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			for _, n := range nodes {
				pids, _ := n.Processes() // the caller checks that the sample has the installer's processes
				for _, pid := range pids {
					if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil && !seen[string(line)] {
						seen[string(line)] = true
						all.Write(append(line, '\n'))
					}
				}
			}
		}
		result <- all.String()
	}()
	return func() string { cancel(); return <-result }
}
