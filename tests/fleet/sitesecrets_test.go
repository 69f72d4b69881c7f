package fleet_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	terminalApp    = "variables: {terminalKey: {type: secret}}\n"
	terminalSecret = "{apiVersion: v1, kind: Secret, metadata: {name: terminal}, stringData: {key: '${terminalKey}'}}\n"
	terminalFile   = "sites/terminalKey.enc.yaml"
	// awkwardKey begins like every value of these tests, which leakedPassword stands for in searches.
	awkwardKey = leakedPassword + " it's \"a\", b\n${terminalKey} $${ \\n é"
)

// importKeys takes pairs of site and value, and returns what the command says.
func (w *worktree) importKeys(pairs ...string) string {
	w.h.t.Helper()
	var csv strings.Builder
	csv.WriteString("site,secret:terminalKey\n")
	for i := 0; i < len(pairs); i += 2 {
		fmt.Fprintf(&csv, "%s,\"%s\"\n", pairs[i], strings.ReplaceAll(pairs[i+1], `"`, `""`))
	}
	out, errs, err := w.h.try("fleet", "secret", "import", "-f", write(w.h.t, csv.String()), w.dir)
	if err != nil {
		w.h.t.Fatalf("secret import: %v\n%s%s", err, out, errs)
	}
	w.h.t.Log(errs)
	return errs
}

// awaitKey waits until all that the hub sends to a site is one secret.
func awaitKey(t *testing.T, sites *sim.Sim, site, want string) {
	t.Helper()
	eventually(t, 20*time.Second, "the key of "+site, func() error {
		values, err := sites.Secrets(t.Context(), site)
		if err == nil && (len(values) != 1 || values[0].Value != want) {
			err = fmt.Errorf("it gets %v", values)
		}
		return err
	})
}

// expectNoKey searches what commands print, the hub's log, and its files, which hold the audit trail.
func expectNoKey(h *hubProcess, commands ...[]string) {
	h.t.Helper()
	search := func(where string, data []byte) {
		h.t.Helper()
		if bytes.Contains(data, []byte(leakedPassword)) || bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString([]byte(leakedPassword))[:20])) {
			h.t.Errorf("%s has a key", where)
		}
	}
	for _, command := range commands {
		out, errs, _ := h.try(command...) // a diff exits with 1
		if out == "" {
			h.t.Errorf("atoll %s prints nothing: %s", command, errs)
		}
		search(strings.Join(command, " "), []byte(out+errs))
	}
	search("the log", []byte(readText(h.t, h.log.Name())))
	noError(h.t, filepath.WalkDir(h.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			data, _ := os.ReadFile(path) // the hub runs, and removes files
			search(path, data)
		}
		return nil
	}))
}

func TestSiteSecrets(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	sites, w := simulate(h, "s", 3), newWorktree(h, "ann")
	w.commit("the terminal", map[string]string{
		"fleet.yaml": "fleet: 1\n", "pos/app.yaml": terminalApp, "pos/secret.yaml": terminalSecret,
		"sites/all.yaml": "site: s-00000\n---\nsite: s-00001\n---\nsite: s-00002\n",
	})
	w.refuses("site s-00002 has no value for terminalKey", "main")
	keys := []string{"s-00000", leakedPassword + "-0", "s-00001", leakedPassword + "-1", "s-00002", awkwardKey}
	expectMatch(t, w.importKeys(keys...), "3 added")
	w.commit("its keys", nil)
	first := w.push()
	awaitActive(h, first, 3)
	for i := 0; i < len(keys); i += 2 {
		awaitKey(t, sites, keys[i], keys[i+1])
	}

	t.Log("the same file changes nothing, and one new value reaches one site")
	expectMatch(t, w.importKeys(keys...), "3 unchanged; nothing was written")
	generations := func() []string {
		return strings.Fields(h.kubectl("get", "sites", "-o", "jsonpath={.items[*].status.desiredGeneration}"))
	}
	before := generations()
	keys[3] = leakedPassword + "-new"
	expectMatch(t, w.importKeys(keys...), "1 changed, 2 unchanged")
	t.Log(h.atoll("fleet", "plan", "--hub", w.dir))
	expectNoKey(h, []string{"fleet", "plan", "--hub", w.dir}, []string{"fleet", "diff", "--site", "s-00001", w.dir})
	w.commit("a new terminal", nil)
	out := w.git("push", "hub", "main")
	t.Log(out)
	expectMatch(t, out, "1 of 3 sites")
	awaitKey(t, sites, "s-00001", keys[3])
	h.awaitRollout(w.released(out), api.RolloutDone)
	if after := generations(); after[0] != before[0] || after[1] == before[1] || after[2] != before[2] {
		t.Errorf("the generations were %v, and are %v", before, after)
	}
	h.expectOutput(false, "", "fleet", "rollout", "undo", "--reason", "the old terminal is back", w.released(out))
	awaitKey(t, sites, "s-00001", leakedPassword+"-1")

	t.Log("what would misplace a value is refused")
	base, stored := w.head(), readText(t, filepath.Join(w.dir, terminalFile))
	for want, files := range map[string]map[string]string{
		"encrypted for another site": {terminalFile: strings.NewReplacer("s-00000", "s-00001", "s-00001", "s-00000").Replace(stored)},
		"another site or variable":   {terminalFile: strings.Replace(stored, "variable: ", "variable: pos.", 1)},
		"only under stringData":      {"pos/leak.yaml": configMap("leak", "${terminalKey}")},
		"`type: secret`":             {"menu/app.yaml": "variables: {terminalKey: {type: string}}", "menu/leak.yaml": configMap("leak", "${terminalKey}")},
		"column of secrets":          {"keys.csv": "site,secret:terminalKey\ns-00000," + leakedPassword + "\n"},
	} {
		w.commit("a mistake", files)
		w.refuses(want, "main")
		w.git("reset", "-q", "--hard", base)
	}
	w.commit("in clear text", map[string]string{"sites/new.yaml": "site: new\nvariables: {terminalKey: " + leakedPassword + "}\n"})
	w.git("revert", "--no-edit", "HEAD")
	w.refuses("terminalKey is a secret variable in clear text", "main")
	w.git("reset", "-q", "--hard", base)
	h.expectOutput(true, "inside the repository", "fleet", "secret", "import", "-f", filepath.Join(w.dir, "fleet.yaml"), w.dir)
	h.expectOutput(true, "may not update", "fleet", "secret", "reencrypt", "--kubeconfig", viewerLogin(h), w.dir)

	t.Log("a rekey of the hub needs no clear value")
	for _, step := range []string{"start", "switch"} {
		h.atoll("hub", "rekey", step)
		h.stop(syscall.SIGTERM)
		h.start()
	}
	h.awaitOutput(terminalFile, "hub", "rekey", "status")
	h.expectOutput(false, "3 changed", "fleet", "secret", "reencrypt", w.dir)
	h.expectOutput(false, "3 unchanged", "fleet", "secret", "reencrypt", w.dir)
	expectMatch(t, w.importKeys(keys...), "3 unchanged")
	w.commit("the new key", nil)
	w.push()
	if status := h.atoll("hub", "rekey", "status"); strings.Contains(status, terminalFile) {
		t.Errorf("the file is still pending:\n%s", status)
	}

	expectNoKey(h, []string{"fleet", "render", "--site", "s-00002", "pos", w.dir}, []string{"fleet", "site", "show", "s-00002", "-o", "json"},
		[]string{"kubectl", "get", "sites,appreports,releases,rollouts,apps", "-o", "yaml"})
	browser := signIn(h, "operator")
	for path, want := range map[string]string{"/ui/api/sites/s-00002": "(secret)", "/ui/api/audit": "secret.encrypt"} {
		if status, text, err := ask(browser, http.MethodGet, h.url()+path, ""); !strings.Contains(text, want) || strings.Contains(text, leakedPassword) {
			t.Errorf("the dashboard's %s: %d, %v; want %s in %s", path, status, err, want, text)
		}
	}
	if strings.Contains(w.served(), leakedPassword) {
		t.Error("a clone has a key")
	}
}

// The platform sets the value, and a team's app gets it if fleet.yaml says so.
func TestSiteSecretsOfATeam(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	sites, platform, team := simulate(h, "s", 1), newWorktree(h, "ann"), newWorktree(h, "lea")
	team.git("remote", "set-url", "hub", strings.TrimSuffix(strings.TrimSpace(team.git("remote", "get-url", "hub")), "fleet")+"cards")
	platform.commit("a team", map[string]string{
		"fleet.yaml": "fleet: 1\nteams: {cards: {namespaces: [cards], variables: [terminalKey]}}\n", "sites/all.yaml": "site: s-00000\n",
	})
	platform.importKeys("s-00000", leakedPassword)
	platform.commit("its key", nil)
	awaitActive(h, platform.push(), 1)
	team.commit("the terminal", map[string]string{"pay/app.yaml": "namespace: cards\n" + terminalApp, "pay/secret.yaml": terminalSecret})
	eventually(t, 20*time.Second, "the team's push", func() error {
		if out, err := team.try("push", "hub", "main"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	awaitKey(t, sites, "s-00000", leakedPassword)
	for want, app := range map[string]string{
		"may not read this variable": "variables: {terminalKey: {type: secret}, pin: {type: secret}}",
		"`type: secret`":             "variables: {terminalKey: {type: string}}",
	} {
		team.commit("a mistake", map[string]string{"pay/app.yaml": "namespace: cards\n" + app})
		team.refuses(want, "main")
	}
	expectNoKey(h)
}

// viewerLogin returns the kubeconfig of a new user who may not push.
func viewerLogin(h *hubProcess) string {
	token := h.atoll("fleet", "user", "create", "vera", "--role", "atoll-fleet-viewer")
	return write(h.t, fmt.Sprintf("{apiVersion: v1, kind: Config, current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}], "+
		"clusters: [{name: a, cluster: {server: %q, certificate-authority: %q}}], users: [{name: a, user: {token: %q}}]}", h.url(), h.caFile(), token))
}

// A region opens the values of its own sites, and of a site that is to move there.
func TestSiteSecretsInRegions(t *testing.T) {
	tier.Soak(t, time.Minute)
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	east := addRegion(parent, "east", porttest.Reserve(t).String())
	own, regional := simulate(parent, "own", 1), simulate(east.hubProcess, "east", 1)
	parent.awaitOutput(`2 connected`, "fleet", "status")
	w := newWorktree(parent, "ann")
	w.commit("the terminal", map[string]string{
		"fleet.yaml": "fleet: 1\n", "pos/app.yaml": terminalApp, "pos/secret.yaml": terminalSecret, "sites/all.yaml": "site: own-00000\n---\nsite: east-00000\n",
	})
	w.importKeys("own-00000", leakedPassword+"-own", "east-00000", leakedPassword+"-east")
	w.commit("its keys", nil)
	awaitRegionSites(parent, "east", w.push(), 1)
	awaitKey(t, own, "own-00000", leakedPassword+"-own")
	awaitKey(t, regional, "east-00000", leakedPassword+"-east")

	w.importKeys("east-00000", awkwardKey)
	w.commit("a new terminal", nil)
	w.push()
	awaitKey(t, regional, "east-00000", awkwardKey)

	atEast := []string{"fleet", "secret", "reencrypt", "--region", "east", "--dry-run", w.dir}
	parent.expectOutput(true, `(?s)own-00000: cannot be decrypted: it is not encrypted to this hub.*1 unchanged`, atEast...)
	move := []string{"fleet", "site", "move", "--to", "east", "--dry-run", "own-00000"}
	parent.expectOutput(true, "reencrypt --for-region", move...)
	parent.expectOutput(true, "no region", "fleet", "secret", "reencrypt", "--for-region", "north", w.dir)
	parent.expectOutput(false, "1 changed", "fleet", "secret", "reencrypt", "--site", "own-00000", "--for-region", "east", w.dir)
	parent.expectOutput(false, "2 unchanged", atEast...)
	w.commit("for the move", nil)
	w.push()
	parent.awaitOutput("", move...)
	expectNoKey(parent)
	expectNoKey(east.hubProcess)
}

func TestSiteSecretOnANode(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t)})
	h := hubInLab(t, l)
	h.start()
	w, n := newWorktree(h, "ann"), l.Site(1).Node(1)
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: tillPort, nodePort: 30102,
		env: "{name: KEY, valueFrom: {secretKeyRef: {name: terminal, key: key}}}"}
	// The chart generates a value, so the site renders it.
	const chart = "apiVersion: v1\nkind: Secret\nmetadata: {name: receipts}\nstringData: {salt: {{ randAlphaNum 12 | quote }}, key: {{ .Values.key | quote }}}\n"
	w.commit("the till", map[string]string{
		"fleet.yaml": "fleet: 1\n", "sites/all.yaml": "site: oslo\n---\nsite: rome\n",
		"till/app.yaml": terminalApp, "till/till.yaml": till.manifests(), "till/secret.yaml": terminalSecret,
		"receipts/app.yaml": terminalApp + "path: chart\nvalues: {key: '${terminalKey}'}\n", "receipts/chart/templates/secret.yaml": chart,
		"receipts/chart/Chart.yaml": "{apiVersion: v2, name: receipts, version: 1.0.0}",
	})
	w.importKeys("oslo", leakedPassword+"-oslo", "rome", leakedPassword+"-rome")
	w.commit("its keys", nil)
	w.push()
	token := h.atoll("fleet", "token", "create", "--site", "oslo", "--servers", "0")
	noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }))
	powerOn(t.Context(), t, n)
	// await returns the till's pod, once the site is healthy with a key in both Secrets.
	await := func(key string) (pod string) {
		t.Helper()
		encoded := base64.StdEncoding.EncodeToString([]byte(key))
		eventually(t, 2*time.Minute, "the key at the site", func() error {
			got, err := onNode(t, n, "atoll", "kubectl", "get", "secret", "terminal", "receipts", "-o", "jsonpath={.items[*].data.key}")
			if err == nil && got != encoded+" "+encoded {
				err = fmt.Errorf("the Secrets have %s", got)
			}
			return err
		})
		eventually(t, 2*time.Minute, "one pod with the present Secret", func() error {
			changed, err := onNode(t, n, "atoll", "kubectl", "get", "secret", "terminal", "-o", `jsonpath={.metadata.annotations.fleet\.atoll\.dev/changed-at}`)
			if err != nil {
				return err
			}
			pod, err = onNode(t, n, "atoll", "kubectl", "get", "pods", "-l", "app=till", "-o",
				`jsonpath={range .items[*]}{.metadata.name} {.metadata.annotations} ready={.status.containerStatuses[0].ready};{end}`)
			if err == nil && (strings.Count(pod, "ready=") != 1 || !strings.Contains(pod, "ready=true") || !strings.Contains(pod, changed)) {
				err = fmt.Errorf("the pods are %s", pod)
			}
			return err
		})
		h.awaitOutput(`(?s)receipts +healthy.*till +healthy`, "fleet", "site", "show", "oslo")
		return pod
	}
	first := await(leakedPassword + "-oslo")

	t.Log("another shop's key, and a new release, restart nothing here")
	w.importKeys("oslo", leakedPassword+"-oslo", "rome", leakedPassword+"-new")
	w.commit("a new terminal in Rome", map[string]string{"till/notice.yaml": configMap("notice", "new")})
	awaitActive(h, w.push(), 1)
	if pod := await(leakedPassword + "-oslo"); pod != first {
		t.Errorf("the pod was %s, and is %s", first, pod)
	}

	t.Log("its own key restarts the till")
	w.importKeys("oslo", awkwardKey)
	w.commit("a new terminal in Oslo", nil)
	w.push()
	if pod := await(awkwardKey); pod == first {
		t.Errorf("the pod is still %s", pod)
	}
	expectNoKey(h, []string{"fleet", "site", "show", "oslo", "-o", "json"}, []string{"fleet", "site", "history", "oslo"})
	if log, err := n.Logs(); err != nil || strings.Contains(log, leakedPassword) {
		t.Errorf("the node's log has a key, or: %v", err)
	}
}

// TestSiteSecretsCost logs what the same pushes cost two hubs with 10,000 declared sites, of which one has a plain variable
// and one a secret one. The hubs take turns, so that both meet the same load of the machine.
func TestSiteSecretsCost(t *testing.T) {
	tier.Manual(t, "ATOLL_BENCH_SECRETS")
	const sites = 10_000
	repos := map[string]*worktree{}
	for _, kind := range []string{"string", "secret"} {
		h := newHub(t, porttest.Reserve(t).String())
		h.start()
		repos[kind] = newWorktree(h, "ann")
	}
	pairs, notice := make([]string, 2*sites), ""
	for round, step := range []struct {
		name   string
		values int // that change; without any, the app does
	}{{"the first push", sites}, {"the app", 0}, {"the app", 0}, {"the app", 0}, {"one value", 1}, {"the app", 0}, {"all values", sites}} {
		for i := range step.values {
			pairs[2*i], pairs[2*i+1] = fmt.Sprintf("s-%05d", i), fmt.Sprintf("k%08d%023d", i, round)
		}
		if step.values == 0 {
			notice = fmt.Sprint(round)
		}
		plain := costOfPush(repos["string"], "string", notice, pairs)
		secret := costOfPush(repos["secret"], "secret", notice, pairs)
		t.Logf("%s: %.2f s of the hub's CPU with a plain variable, %.2f s with a secret one, ratio %.2f", step.name, plain, secret, secret/plain)
	}
}

// costOfPush returns the hub's processor time, in seconds, during a push of these sites and values.
func costOfPush(w *worktree, kind, notice string, pairs []string) float64 {
	t, pid := w.h.t, w.h.cmd.Process.Pid
	var declared strings.Builder
	for i := 0; i < len(pairs); i += 2 {
		if fmt.Fprintf(&declared, "---\nsite: %s\n", pairs[i]); kind == "string" {
			fmt.Fprintf(&declared, "variables: {terminalKey: %s}\n", pairs[i+1])
		}
	}
	values := strings.Join(pairs, " ")
	had, _ := os.ReadFile(filepath.Join(w.dir, ".git", "imported")) // absent at first
	w.commit("a change", map[string]string{
		"fleet.yaml": "fleet: 1\n", "sites/all.yaml": declared.String(), "README.md": time.Now().String(), ".git/imported": values,
		"pos/app.yaml": "variables: {terminalKey: {type: " + kind + "}}", "pos/secret.yaml": terminalSecret, "pos/notice.yaml": configMap("notice", notice),
	})
	if kind == "secret" && string(had) != values {
		w.importKeys(pairs...)
		w.git("add", "-A")
		w.git("commit", "-q", "--amend", "--no-edit")
	}
	awaitQuiet(t, pid)
	before := cpuOfTree(t, pid)
	w.push()
	return cpuOfTree(t, pid) - before
}

// awaitQuiet waits until a process uses less than a fifth of a core.
func awaitQuiet(t *testing.T, pid int) {
	eventually(t, time.Minute, "a quiet hub", func() error {
		before := cpuOfTree(t, pid)
		time.Sleep(time.Second / 2)
		if used := 2 * (cpuOfTree(t, pid) - before); used > 0.2 {
			return fmt.Errorf("it uses %.2f cores", used)
		}
		return nil
	})
}

// cpuOfTree returns the processor time in seconds of a process and its children, such as a hub's rendering workers.
func cpuOfTree(t *testing.T, pid int) (seconds float64) {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	noError(t, err)
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the process may have ended
		own, _, _ := strings.Cut(string(stat), " ")
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) < 15 || (own != strconv.Itoa(pid) && fields[1] != strconv.Itoa(pid)) {
			continue
		}
		for _, field := range fields[11:15] {
			ticks, err := strconv.ParseFloat(field, 64)
			noError(t, err)
			seconds += ticks / 100
		}
	}
	return seconds
}
