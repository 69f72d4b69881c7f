package fleet_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestEnrollOverSSH takes four blank machines with Debian's sshd to one site: three servers directly, through the
// mistakes of a first attempt, and then a till from outside the shop's router, through one of the servers.
func TestEnrollOverSSH(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.SSHD)
	ctx, cancel := lab.Within(9*time.Minute, "the enrolment")
	defer cancel()
	h, nodes, key := machinesWithSSHD(ctx, t, 4)
	commandLines := sampleCommandLines(t, nodes)

	e := &enroller{h: h, home: t.TempDir(), env: []string{"SSH_AUTH_SOCK=" + startSSHAgent(t, key)}}
	password := csvCell(adminPassword)
	// n1: root with the agent's key. n2: a key file, and a password for sudo. n3: a password for both.
	servers := func(third string) string {
		return fmt.Sprintf("\ufeffSite;Host;User;Password;Identity;Args\r\nstore-7;%s;root;;;--hub-allow %s:22\r\n;;;;;\r\nstore-7;%s;admin;%s;%s\r\nstore-7;%s;admin;%s;\r\n",
			nodes[0].Address(), nodes[3].Address(), nodes[1].Address(), password, key, nodes[2].Address(), third)
	}
	const unknown, planned = "Failed: the host key SHA256:", "Planned: would install as server of a new site"
	e.expect(ctx, servers(password), []string{"--dry-run"}, 3, unknown, unknown, unknown)
	e.expect(ctx, servers(password), []string{"--dry-run", "--accept-new-host-keys"}, 0, planned, planned, planned)
	if _, err := onNode(t, nodes[0], "test", "!", "-e", "/etc/atoll"); err != nil || strings.Contains(h.atoll("fleet", "token", "list"), "store-7") {
		t.Fatalf("the dry run changed a machine or the hub: %v", err)
	}

	e.env = append(e.env, "SSH_AUTH_SOCK=") // the agent's key would let admin in despite the wrong password
	wrong := strings.Replace(servers("not-the-password"), "root;;;", "root;;"+key+";", 1)
	interruptWhileInstalling(ctx, t, e, wrong, nodes[0])
	const waiting = "Waiting: a new site needs all its servers"
	e.expect(ctx, wrong, nil, 1, waiting, waiting, "Failed: the machine refused the password of admin")
	e.env = e.env[:1]

	replaceHostKey(t, nodes[2])
	results := e.expect(ctx, servers(password), []string{"--accept-new-host-keys"}, 1, waiting, waiting, "Failed: the host key has changed")
	_, forget, _ := strings.Cut(results[2].Remedy, "run: ")
	forget, _, _ = strings.Cut(forget, ";")
	runOnHost(t, "sh", "-c", forget)
	const installed, unchanged = "Ready: installed as server", "Ready: unchanged server"
	e.expect(ctx, servers(password), []string{"--accept-new-host-keys"}, 0, installed, installed, installed)
	expectNodes(t, h, "n1=true n2=true n3=true")

	process := func() string {
		out, err := onNode(t, nodes[0], "sh", "-c", "pidof atoll | tr ' ' '\n' | sort -n | head -n 1; ls -i /etc/atoll /usr/local/bin")
		noError(t, err)
		return out
	}
	before := process()
	e.expect(ctx, servers(password), nil, 0, unchanged, unchanged, unchanged)
	e.expect(ctx, fmt.Sprintf("site,host\nstore-8,%s\n", nodes[0].Address()), nil, 1, "Failed: the machine belongs to site store-7")
	if after := process(); after != before {
		t.Errorf("a second run restarted or changed n1:\n%s\n%s", before, after)
	}

	e.leaveShop()
	till := fmt.Sprintf("store-7,%s,admin,%s,agent,till-1\n", nodes[3].Address(), password)
	csv := "site,host,user,password,role,node\n" + till
	e.expect(ctx, csv, []string{"--dry-run"}, 3, "Failed: dial tcp")
	via := []string{"--via", "store-7/n1", "--accept-new-host-keys"} // n1 may dial only the till
	e.expect(ctx, csv+fmt.Sprintf("store-7,%s\n", nodes[1].Address()), via, 1, "Failed: site store-7 has already enrolled", "Failed: connect through store-7/n1")
	token, err := onNode(t, nodes[0], "atoll", "token", "agent")
	noError(t, err)
	file := filepath.Join(t.TempDir(), "token")
	noError(t, os.WriteFile(file, []byte(token), 0o600))
	e.expect(ctx, csv, append(via, "--site-token-file", file), 0, "Ready: installed as agent")
	e.expect(ctx, csv, via, 0, "Ready: unchanged agent")
	expectNodes(t, h, "n1=true n2=true n3=true till-1=true")

	places := map[string]string{"the output": e.printed.String(), "command lines": commandLines(), "the hub's log": readText(t, h.log.Name())}
	if !strings.Contains(places["command lines"], "atoll-linux-") {
		t.Error("the sample of command lines has missed the installer")
	}
	for _, n := range nodes {
		for _, log := range machineLogs {
			text, _ := n.ReadFile(log) // not every machine has every log
			places[n.Name()+log] = string(text)
		}
	}
	for _, dir := range []string{h.dir, e.home} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				places[path] = readText(t, path)
			}
			return err
		})
		noError(t, err)
	}
	for place, text := range places {
		for _, secret := range []string{adminPassword[:3] + `"`, "not-the-password", "atoll1.store-7", strings.Split(readText(t, key), "\n")[4]} {
			if strings.Contains(text, secret) {
				t.Errorf("%s has the secret %q", place, secret)
			}
		}
	}
}

// TestEnrollThroughFirstNode follows the manual: one machine is installed by hand, and a user who is outside the shop's
// router and has only a grant makes its two neighbours servers of the same site.
func TestEnrollThroughFirstNode(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.SSHD)
	ctx, cancel := lab.Within(9*time.Minute, "the enrolment")
	defer cancel()
	h, nodes, _ := machinesWithSSHD(ctx, t, 3)
	writeOnNode(t, nodes[0], 0o644, map[string]string{"/srv/hub-ca.crt": readText(t, h.caFile())})
	install := fmt.Sprintf("curl -fsSL --cacert /srv/hub-ca.crt %s/install.sh | ATOLL_HUB_TOKEN=%s sh -s - server --hub-allow %s:22",
		h.url(), h.atoll("fleet", "site", "add", "--servers", "0", "store-7"), netip.PrefixFrom(nodes[0].Address(), 24).Masked())
	if _, err := nodes[0].Exec(ctx, "sh", "-c", install); err != nil {
		t.Fatal(err)
	}
	eventually(t, 4*time.Minute, "the first node", func() error {
		if out, err := h.ask("kubectl", "get", "site", "store-7", "-o", "jsonpath={.status.nodes[0].ready}"); out != "true" {
			return errors.Join(fmt.Errorf("ready is %q", out), err)
		}
		return nil
	})

	e := &enroller{h: h, home: t.TempDir()}
	e.leaveShop()
	csv := "site,host\n"
	for _, n := range nodes {
		csv += fmt.Sprintf("store-7,%s\n", n.Address())
	}
	const installed = "Ready: installed as server"
	flags := []string{"--via", "store-7/n1", "--accept-new-host-keys", "--user", "admin", "--password-file", write(t, adminPassword+"\r\n")}
	e.expect(ctx, csv, flags, 0, "Ready: unchanged server", installed, installed)
	expectNodes(t, h, "n1=true n2=true n3=true")
	eventually(t, time.Minute, "three voters", func() error {
		time.Sleep(time.Second)
		if out, err := onNode(t, nodes[0], "atoll", "member", "list"); strings.Count(out, "voter") != 3 {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

// interruptWhileInstalling presses Ctrl-C once the installer runs on a machine.
func interruptWhileInstalling(ctx context.Context, t *testing.T, e *enroller, csv string, n *lab.Node) {
	t.Helper()
	cmd := e.command(ctx, csv)
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	noError(t, err)
	eventually(t, time.Minute, "the installer on "+n.Name(), func() error {
		_, err := n.ReadFile("/etc/atoll/install.lock")
		return err
	})
	noError(t, cmd.Process.Signal(os.Interrupt))
	out, _ := bufio.NewReader(stdout).ReadString(0) // to the end
	if err := cmd.Wait(); err == nil || !strings.Contains(out, `"detail": "interrupted"`) {
		t.Fatalf("after Ctrl-C: %v\n%s", err, out)
	}
}

func expectNodes(t *testing.T, h *hubProcess, want string) {
	t.Helper()
	got := h.kubectl("get", "site", "store-7", "-o", `jsonpath={.status.phase} {range .status.nodes[*]}{.name}={.ready} {end}`)
	if got != "Connected "+want {
		t.Fatalf("the hub has %q, want Connected %s", got, want)
	}
}
