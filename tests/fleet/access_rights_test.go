package fleet_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// askedRoles are the flags that give a role.
var askedRoles = []string{
	"--role atoll-fleet-viewer", "--role atoll-fleet-editor", "--role atoll-fleet-admin",
	"--role viewer", "--role admin", "--role operator --sites region=south", "--role viewer --sites region=north",
	"--role operator --sessions reboot", "--role operator --team loyalty",
}

// rightsProbe asks a hub what tokens can do, by trying.
type rightsProbe struct {
	h      *hubProcess
	client *http.Client
	root   string
	marker string
	step   int
}

func (p *rightsProbe) call(token, method, path, body string) (int, string) {
	request, err := http.NewRequestWithContext(p.h.t.Context(), method, p.h.url()+path, bytes.NewReader([]byte(body)))
	noError(p.h.t, err)
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Content-Type", map[bool]string{true: "application/merge-patch+json", false: "application/json"}[method == http.MethodPatch])
	response, err := p.client.Do(request)
	noError(p.h.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	noError(p.h.t, err)
	return response.StatusCode, string(text)
}

func (p *rightsProbe) rightsOf(token string) (rights []string) {
	try := func(right, method, path, body string) {
		if code, _ := p.call(token, method, path, body); code == http.StatusOK {
			rights = append(rights, right)
		}
	}
	try("clone", http.MethodGet, "/git/fleet/info/refs?service=git-upload-pack", "")
	try("push", http.MethodGet, "/git/fleet/info/refs?service=git-receive-pack", "")
	try("team push", http.MethodGet, "/git/loyalty/info/refs?service=git-receive-pack", "")
	try("list tokens", http.MethodGet, "/v1/user-tokens", "")
	for _, site := range []string{"north", "south"} {
		path := "/apis/" + api.InventoryVersion.String() + "/sites/" + site
		try("see "+site, http.MethodGet, path, "")
		try("change "+site, http.MethodPatch, path+"?dryRun=All", `{"spec":{"timeZone":"UTC"}}`)
		if site == "south" {
			try("label south", http.MethodPatch, path+"?dryRun=All", `{"metadata":{"labels":{"size":"large"}}}`)
		}
	}
	return rights
}

// settle returns once the hub applies every earlier change: it reads each kind in order, so a later change shows that.
func (p *rightsProbe) settle() {
	p.step++
	role, bind := "viewer", "/v1/role-bindings/revoke"
	if p.step%2 == 1 {
		role, bind = "operator", "/v1/role-bindings"
	}
	objects := "/apis/" + api.GroupVersion.String()
	p.call(p.root, http.MethodPatch, objects+"/grants/marker", fmt.Sprintf(`{"spec":{"selector":{"matchLabels":{"step":"%d"}}}}`, p.step))
	p.call(p.root, http.MethodPatch, objects+"/teamgrants/marker", fmt.Sprintf(`{"spec":{"role":%q}}`, role))
	p.call(p.root, http.MethodPost, bind, `{"subject":{"kind":"User","name":"marker"},"role":"atoll-fleet-viewer"}`)
	eventually(p.h.t, time.Minute, "the hub knowing the change", func() error {
		_, who := p.call(p.marker, http.MethodGet, "/v1/whoami", "")
		code, _ := p.call(p.marker, http.MethodGet, "/git/fleet/info/refs?service=git-upload-pack", "")
		if !strings.Contains(who, fmt.Sprintf(`step=%d"`, p.step)) || !strings.Contains(who, `"`+role+`"`) || (code == http.StatusOK) != (p.step%2 == 1) {
			return errors.New(who)
		}
		return nil
	})
}

func beyond(rights, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(rights), func(right string) bool { return slices.Contains(allowed, right) })
}

// Whatever `atoll fleet user` commands have come before, and whether or not the hub takes this one: a revocation gives no
// token a right, a new token has no right beyond its role, and no command gives a right to a user whom it does not name.
func TestTakingARightGivesNone(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "owner")
	w.commit("a team", map[string]string{"fleet.yaml": "fleet: 1\nteams: {loyalty: {namespaces: [loyalty]}}\n"})
	w.push()
	t.Setenv("ATOLL_FLEET_KUBECONFIG", h.kubeconfig())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	ofBinary := func(line string) (string, error) { return h.ask(strings.Fields("fleet user " + line)...) }
	user := func(line string) (string, error) { // starting the binary would take most of the time
		var out, errs strings.Builder
		if cli.Main(t.Context(), cli.Streams{Out: &out, Err: &errs}, strings.Fields("atoll fleet user "+line)) != 0 {
			return "", errors.New(errs.String())
		}
		return strings.TrimSpace(out.String()), nil
	}
	must := func(line string) string {
		t.Helper()
		out, err := user(line)
		noError(t, err)
		return out
	}
	p := &rightsProbe{h: h, root: must("create root --group system:masters"), marker: must("create marker")}
	p.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}}
	for kind, spec := range map[string]string{"Grant": "selector: {matchLabels: {step: '0'}}", "TeamGrant": "team: loyalty"} {
		h.kubectl("create", "-f", write(t, fmt.Sprintf(`{apiVersion: fleet.atoll.dev/v1alpha1, kind: %s, metadata: {name: marker},
  spec: {role: viewer, subjects: [{kind: User, name: marker}], %s}}`, kind, spec)))
	}
	for _, site := range []string{"north", "south"} {
		h.atoll("fleet", "site", "add", site, "--label", "region="+site)
	}
	worth := map[string][]string{} // what each role allows a user who has nothing else
	for i, role := range askedRoles {
		token := must(fmt.Sprintf("create only-%d %s", i, role))
		p.settle()
		if worth[role] = p.rightsOf(token); len(worth[role]) == 0 {
			t.Fatalf("%s allows nothing that is probed", role)
		}
	}

	must("create boss --role atoll-fleet-admin")
	if _, err := ofBinary("grant boss --role viewer --sites region=south"); err == nil {
		t.Error("a viewer's grant has locked an administrator out")
	}

	// The first sequence has the mistakes that are known, and the others look for more.
	sequences := [][]string{{
		"create ann0 --role atoll-fleet-editor", "grant ann0 --role operator --sites region=south", "create Ann0 --role operator --sites region=south",
		"grant ann0 --role operator --sessions reboot", "revoke ann0", "grant bbo0 --role atoll-fleet-admin", "create bbo0",
		"create bob0 --role atoll-fleet-admin", "create bob0 --role viewer",
	}}
	for seed := range map[bool]uint64{false: 6, true: 60}[tier.Long()] {
		sequences = append(sequences, userCommands(seed+1, 20))
	}
	revoked := 0
	for seed, commands := range sequences {
		owners, rights := map[string]string{}, map[string][]string{} // by token
		var done []string
		run := user
		if seed == 0 {
			run = ofBinary
		}
		for _, command := range commands {
			out, err := run(command)
			done = append(done, fmt.Sprintf("%s (refused: %t)", command, err != nil))
			p.settle()
			verb, name, role := splitUserCommand(command)
			if verb == "revoke" && err == nil {
				revoked++
			}
			for token, owner := range owners {
				before := rights[token]
				rights[token] = p.rightsOf(token)
				gained := beyond(rights[token], before)
				mayGain := verb == "grant" && err == nil && (name == owner || strings.HasPrefix(name, "--of-group"))
				if seed == 0 && strings.Contains(role, "--sessions") {
					mayGain = false // it omits --sites
				}
				if len(gained) > 0 && !mayGain {
					t.Errorf("seed %d: a token of %s gains %q by the last of:\n%s", seed, owner, gained, strings.Join(done, "\n"))
				}
			}
			if verb != "create" || err != nil {
				continue
			}
			known := slices.Contains(slices.Collect(maps.Values(owners)), name)
			owners[out], rights[out] = name, p.rightsOf(out)
			if more := beyond(rights[out], worth[role]); len(more) > 0 && (worth[role] != nil || (role == "" && !known)) {
				t.Errorf("seed %d: a new token also has %q after:\n%s", seed, more, strings.Join(done, "\n"))
			}
		}
		t.Logf("seed %d: %d tokens after %d commands", seed, len(owners), len(commands))
	}
	if t.Logf("%d revocations took effect", revoked); revoked < len(sequences) {
		t.Error("the sequences revoke too little to show anything")
	}
}

func splitUserCommand(command string) (verb, name, flags string) {
	verb, rest, _ := strings.Cut(command, " ")
	name, flags, _ = strings.Cut(rest, " ")
	return verb, name, flags
}

// userCommands returns commands about a group and three users, two of whose names differ only in case.
func userCommands(seed uint64, count int) []string {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	users, group := []string{fmt.Sprint("ann", seed), fmt.Sprint("Ann", seed), fmt.Sprint("bob", seed)}, fmt.Sprint("staff", seed)
	commands := []string{"create " + users[0] + " " + pick(askedRoles...), "create " + users[2] + " --group " + group}
	for len(commands) < count {
		subject := pick(append(users, users[0], "--of-group="+group)...)
		grant := "grant " + subject + " " + pick(askedRoles...)
		commands = append(commands, pick(
			"create "+pick(users...)+" "+pick(append(askedRoles, "--group "+group)...),
			grant, grant, grant+pick("", " --all-sites"),
			"revoke "+subject, "revoke "+subject+" "+pick("--role viewer", "--role operator", "--role admin", "--team loyalty", "--role atoll-fleet-editor"),
		))
	}
	return commands
}
