package fleet_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The hub replaces its keys under three real sites: one of today, one of release 0.6, and one that is offline through
// start and switch. The hub is killed after each step, and again while it starts.
func TestHubRekey(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.SixthRelease)
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 3, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	oldCA, oldLogin := readText(t, h.caFile()), write(t, readText(t, h.kubeconfig()))
	w := newWorktree(h, "ann")
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: tillPort, nodePort: 30102,
		env: "{name: PIN, valueFrom: {secretKeyRef: {name: till, key: pin}}}"}
	w.commit("the till", map[string]string{
		"fleet.yaml": "fleet: 1\n", "till/app.yaml": "", "till/till.yaml": till.manifests(), "notice/app.yaml": "",
	})
	oldSecret := commitPIN(w, "till", "1111")
	release := pushNotice(w, "before")

	names, previous := []string{"today", "released", "offline"}, releases.V06.Binary(t)
	var nodes []*lab.Node
	for i, name := range names {
		n, token := l.Site(i+1).Node(1), h.atoll("fleet", "token", "create", "--site", name, "--servers", "0")
		args := []string{"--hub", h.url(), "--hub-token", token}
		if name != "offline" { // as the installer does; the other site knows the hub from its token
			noError(t, n.WriteFile("/etc/atoll/hub-ca.crt", []byte(oldCA), 0o644))
			args = append(args, "--hub-ca-file", "/etc/atoll/hub-ca.crt")
		}
		if name == "released" {
			noError(t, n.SetBinary(previous))
		}
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, args...) }))
		nodes = append(nodes, n)
	}
	powerOn(t.Context(), t, nodes...)
	await := func(release string, sites ...string) {
		t.Helper()
		for _, site := range sites {
			eventually(t, 8*time.Minute, site+" at "+release, func() error {
				out, err := h.ask("kubectl", "get", "site", site, "-o", "jsonpath={.status.phase} {.status.current}")
				if err == nil && out != "Connected "+release {
					err = fmt.Errorf("it is %s", out)
				}
				return err
			})
		}
	}
	await(release, names...)
	t.Logf("sites:\n%s", h.kubectl("get", "sites", "-o", "custom-columns=NAME:.metadata.name,ATOLL:.status.agent"))
	pods := func() (all []string) {
		for _, n := range nodes {
			available(t, n, "default", "till")
			out, err := onNode(t, n, "atoll", "kubectl", "get", "pods", "-o",
				"jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].containerID}")
			noError(t, err)
			all = append(all, out)
		}
		return all
	}
	podsBefore, backup := pods(), filepath.Join(t.TempDir(), "hub.backup")
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", backup)
	unused := strings.Split(h.atoll("fleet", "token", "create", "--site", "unborn", "--servers", "0"), ".")[1]

	noError(t, l.Site(3).CutWAN())
	h.rekeyAndKill("start")
	h.awaitPending("site offline")
	await(pushNotice(w, "started"), "today", "released")
	h.rekeyAndKill("switch")
	h.awaitPending("site offline", "token "+unused, "app till")
	h.atoll("fleet", "site", "list", "--kubeconfig", oldLogin)
	h.refusesRekey("finish", "site offline", "token "+unused, "app till", "sops updatekeys")
	if _, errs, _ := h.try("fleet", "secret", "encrypt", filepath.Join(w.dir, "till", "secret.yaml")); !strings.Contains(errs, "anew in clear text") {
		t.Errorf("encrypting the encrypted file: %s", errs)
	}
	commitPIN(w, "till", "1111") // another value would restart the till
	release = pushNotice(w, "switched")
	h.atoll("fleet", "token", "delete", unused)
	await(release, "today", "released")
	h.refusesRekey("finish", "needed by site offline\n")

	noError(t, l.Site(3).HealWAN())
	await(release, names...)
	h.awaitPending()
	h.rekeyAndKill("finish")
	commitPIN(w, "notice", "3333")
	await(pushNotice(w, "finished"), names...)
	for _, n := range nodes {
		if pin, err := onNode(t, n, "atoll", "kubectl", "get", "secret", "notice", "-o", "go-template={{base64decode .data.pin}}"); pin != "3333" {
			t.Errorf("%s has the PIN %q, %v", n.Name(), pin, err)
		}
	}

	if now := pods(); !slices.Equal(now, podsBefore) {
		t.Fatalf("the pods were %v, and are %v", podsBefore, now)
	}

	t.Log("the hub refuses the old keys")
	if _, err := h.ask("fleet", "site", "list", "--kubeconfig", oldLogin); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("a login with the old CA: %v", err)
	}
	h.kubectl("--kubeconfig", oldLogin, "config", "set-cluster", "default", "--certificate-authority", h.caFile())
	if _, err := h.ask("fleet", "site", "list", "--kubeconfig", oldLogin); err == nil || !strings.Contains(err.Error(), "Unauthorized") {
		t.Errorf("the old administrator's certificate: %v", err)
	}
	w.commit("the old secret", map[string]string{"till/secret.yaml": oldSecret})
	if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, "not encrypted to this hub") {
		t.Errorf("a push of a secret for the old age key: %v\n%s", err, out)
	}

	t.Log("sites refuse a hub with the old keys")
	h.stop(syscall.SIGKILL)
	plan := readText(t, filepath.Join(h.dir, "signing", "rekey.json"))
	noError(t, os.RemoveAll(h.dir))
	h.atoll("hub", "restore", "--from", backup, "--data-dir", h.dir)
	h.start()
	for _, n := range nodes {
		eventually(t, 5*time.Minute, n.Name()+" refusing the old CA", func() error {
			log, err := n.Logs()
			if err == nil && !strings.Contains(log, "which this machine does not know") {
				err = fmt.Errorf("its log ends with\n%s", tail(log, 5))
			}
			return err
		})
	}

	t.Log("with the plan, the old backup serves the sites, which keep the new keys when atoll restarts")
	h.stop(syscall.SIGKILL)
	noError(t, os.WriteFile(filepath.Join(h.dir, "signing", "rekey.json"), []byte(plan), 0o600))
	h.start()
	for _, n := range nodes {
		noError(t, n.Restart(t.Context()))
	}
	w.git("reset", "--hard", "HEAD^")
	await(pushNotice(w, "restored"), names...)
}

// Replicas take each step in a rolling restart, and a new replica starts with the new keys.
func TestHubRekeyOnReplicas(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	a, b := twoHubs(t, fleetDatabase(t))
	oldCA := readText(t, a.caFile())
	restart := func(h *hubProcess) {
		h.stop(syscall.SIGKILL)
		h.start()
		h.awaitOwn()
	}
	for _, step := range []string{"start", "switch", "finish"} {
		a.atoll("hub", "rekey", step)
		restart(b)
		if step == "start" {
			a.refusesRekey("switch", "restart the hub")
		}
		// The second replica has to forward this to the leader, which is a step behind.
		b.kubectl("--server", "https://"+b.listen, "get", "--raw", "/v1/hub-rekey")
		restart(a)
		a.awaitPending()
	}
	b.stop(syscall.SIGKILL)
	noError(t, os.RemoveAll(b.dir))
	restart(b)
	if ca := readText(t, a.caFile()); strings.Contains(ca, oldCA) || ca != readText(t, b.caFile()) {
		t.Error("the replicas do not have the same new CA")
	}
}

// A region needs a new token when its parent is rekeyed, and keeps its token when it is rekeyed itself.
func TestHubRekeyWithARegion(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	region := addRegion(parent, "east", porttest.Reserve(t).String())
	parent.rekeyAndKill("start")
	parent.rekeyAndKill("switch")
	parent.awaitOutput(`(?m)^east +\d+ +Connected`, "fleet", "hub", "list")
	parent.refusesRekey("finish", "region east", "--new-token")
	region.flags[len(region.flags)-1] = write(t, parent.atoll("fleet", "hub", "set", "east", "--new-token"))
	parent.refusesRekey("finish", "region east")
	region.rekeyAndKill("start")
	parent.awaitPending()
	parent.rekeyAndKill("finish")
	region.rekeyAndKill("switch")
	region.rekeyAndKill("finish")
	parent.awaitOutput(region.atoll("fleet", "secret", "recipient"), "fleet", "secret", "recipient", "-o", "json")
}

// commitPIN commits an app's Secret, encrypted to the hub's present key, and returns the file.
func commitPIN(w *worktree, app, pin string) string {
	w.h.t.Helper()
	path := filepath.Join(w.dir, app, "secret.yaml")
	noError(w.h.t, os.WriteFile(path, []byte("{apiVersion: v1, kind: Secret, metadata: {name: "+app+"}, stringData: {pin: '"+pin+"'}}\n"), 0o600))
	w.h.atoll("fleet", "secret", "encrypt", path)
	w.commit("a PIN for "+app, nil)
	return readText(w.h.t, path)
}

func pushNotice(w *worktree, text string) (release string) {
	w.h.t.Helper()
	w.commit(text, map[string]string{"notice/notice.yaml": configMap("notice", text)})
	return w.push()
}

// rekeyAndKill takes a step twice and kills the hub. It kills the next start as soon as that writes a key file.
func (h *hubProcess) rekeyAndKill(step string) {
	h.t.Helper()
	first := h.atoll("hub", "rekey", step)
	if again := h.atoll("hub", "rekey", step); again != first || !strings.Contains(first, "Restart the hub") {
		h.t.Fatalf("%s prints\n%s\nand then\n%s", step, first, again)
	}
	h.t.Logf("$ atoll hub rekey %s\n%s", step, first)
	command := h.cmd.Args
	h.stop(syscall.SIGKILL)
	marker := filepath.Join(h.dir, "agent", "tls", "rotate") // the first file of a step
	hub := exec.Command(command[0], command[1:]...)
	noError(h.t, hub.Start())
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if _, err := os.Stat(marker); err == nil {
			break
		}
	}
	noError(h.t, hub.Process.Kill())
	_ = hub.Wait() // reports the signal
	applied, _ := os.ReadFile(filepath.Join(h.dir, "server", "rekey-applied"))
	h.t.Logf("killed while starting, with the keys of %q complete", applied)
	h.start()
}

func (h *hubProcess) refusesRekey(step string, texts ...string) {
	h.t.Helper()
	_, errs, err := h.try("hub", "rekey", step)
	h.t.Logf("$ atoll hub rekey %s\n%s", step, errs)
	for _, text := range texts {
		if err == nil || !strings.Contains(errs, text) {
			h.t.Fatalf("%s is not refused with %q: %v", step, text, err)
		}
	}
}

// awaitPending waits until the last step is in effect, and exactly these need the old keys.
func (h *hubProcess) awaitPending(want ...string) {
	h.t.Helper()
	eventually(h.t, 5*time.Minute, fmt.Sprint("pending: ", want), func() error {
		out, err := h.ask("hub", "rekey", "status", "-o", "json")
		var status struct {
			Restart []string
			Pending []struct{ Kind, Name string }
		}
		if err == nil {
			err = json.Unmarshal([]byte(out), &status)
		}
		var got []string
		for _, p := range status.Pending {
			got = append(got, p.Kind+" "+p.Name)
		}
		if err == nil && (len(status.Restart) > 0 || !slices.Equal(got, want)) {
			err = fmt.Errorf("the status is %s", out)
		}
		return err
	})
	h.t.Logf("$ atoll hub rekey status\n%s", h.atoll("hub", "rekey", "status"))
}
