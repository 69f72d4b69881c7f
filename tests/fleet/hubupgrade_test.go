package fleet_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/network/porttest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A hub of 0.6 is replaced with today's in the middle of a rollout. Scripts, browsers and the old client
// must get the answers that they got before.
func TestHubUpgrade(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.SixthRelease)
	t.Run("SQLite", func(t *testing.T) { upgradeHub(t) })
	t.Run("PostgreSQL", func(t *testing.T) {
		upgradeHub(t, "--datastore", fleetDatabase(t), "--secret-file", write(t, "a secret that all replicas share"))
	})
}

func upgradeHub(t *testing.T, flags ...string) {
	const sites = 4
	h := newHub(t, porttest.Reserve(t).String(), flags...)
	h.binary = releases.V06.Binary(t)
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "canary", 1, "ring=canary")
	shops := simulate(h, "shop", sites-1, "ring=shops")
	first := pushShopApps(w)
	awaitActive(h, first, sites)
	oldPrices := shops.Running("prices")
	rollout := pushNewPrices(w)
	unused := h.atoll("fleet", "token", "create", "--site", "late", "--servers", "0")
	browser := signIn(h, "bob")
	commands, routes := hubQuestions(first, rollout)
	before := answersOf(h, browser, commands, routes)

	h.stop(syscall.SIGTERM)
	h.binary = binary(t)
	h.start()
	compare := func(what string, get func() answers) {
		t.Helper()
		eventually(t, 2*time.Minute, what, func() error { return before.keptIn(get()) }) // sites take a while to reconnect
	}
	compare("today's client and hub", func() answers { return answersOf(h, browser, commands, routes) })
	h.binary = releases.V06.Binary(t)
	compare("the old client and today's hub", func() answers { return answersOf(h, browser, commands, nil) })
	h.binary = binary(t)

	h.awaitRollout(rollout, api.RolloutAwaitingApproval)
	if now := shops.Running("prices"); !maps.Equal(now, oldPrices) {
		t.Errorf("before the approval the shops run %v, and they ran %v", now, oldPrices)
	}
	h.atoll("fleet", "rollout", "promote", rollout, "--reason", "the canary sells")
	h.awaitRollout(rollout, api.RolloutDone)
	awaitActive(h, strings.TrimSuffix(rollout, "-prices"), sites)

	// The next push renders every app again, with the secret that the old hub's key encrypted.
	oldTill := shops.Running("till")
	w.commit("after the upgrade", map[string]string{"notice/notice.yaml": configMap("notice", "two")})
	awaitActive(h, w.push(), sites)
	if now := shops.Running("till"); !maps.Equal(now, oldTill) {
		t.Errorf("an app that the push left alone has the bundles %v, and had %v", now, oldTill)
	}
	enrolWith(h, unused)
}

// enrolWith enrols the site that a token was made for.
func enrolWith(h *hubProcess, token string) {
	h.t.Helper()
	roots, err := os.ReadFile(h.caFile())
	noError(h.t, err)
	id, err := enrol.NewIdentity(h.url())
	noError(h.t, err)
	got, err := enrol.Client{URL: h.url(), Roots: roots}.Enrol(h.t.Context(), id, enrol.Request{Token: token})
	if err != nil || got.Site != "late" {
		h.t.Errorf("a token of the old hub enrols the site %q, %v", got.Site, err)
	}
}

// hubQuestions returns the commands that print JSON, and the routes that answer a GET.
func hubQuestions(release, rollout string) (commands, routes []string) {
	const site = "shop-00000"
	newest := strings.TrimSuffix(rollout, "-prices")
	for _, command := range []string{
		"status", "site list", "site show " + site, "site waiting", "app list", "app show till", "release list",
		"release show " + newest, "rollout list", "rollout show " + rollout, "why " + site + " --app prices",
		"diff " + release + " " + newest, "secret recipient", "token list", "user list",
	} {
		commands = append(commands, "fleet "+command+" -o json")
	}
	commands = append(commands, "kubectl get sites,sources,apps,releases,rollouts,nodes -o json")
	return commands, []string{
		"/v1/status", "/v1/whoami", "/v1/waiting", "/v1/enrol-tokens", "/v1/user-tokens", "/v1/secrets/recipient", "/v1/trust",
		"/v1/sites/" + site + "/apps", "/v1/apps/till/sites", "/v1/fleet/why?site=" + site + "&app=prices",
		"/v1/releases/" + release + "/rendered?app=notice&site=" + site,
		"/git/fleet/info/refs?service=git-upload-pack", "/install.sh", "/ca.crt", "/readyz", "/metrics", "/version",
		"/ui/", "/ui/api/session", "/ui/api/board", "/ui/api/sites", "/ui/api/sites/" + site, "/ui/api/apps/till",
	}
}

// bearer adds a user's token to all requests but the dashboard's, which must get by with their cookie.
type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r = r.Clone(r.Context()); !strings.HasPrefix(r.URL.Path, "/ui/") {
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// signIn makes an administrator, and returns a client with the user's token and a session of the dashboard.
func signIn(h *hubProcess, user string) *http.Client {
	h.t.Helper()
	token := h.atoll("fleet", "user", "create", user)
	h.kubectl("create", "clusterrolebinding", user, "--clusterrole", "cluster-admin", "--user", user)
	jar, err := cookiejar.New(nil)
	noError(h.t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(h.t, h.caFile())}, DisableKeepAlives: true}
	client := &http.Client{Jar: jar, Timeout: time.Minute, Transport: bearer{token, transport}}
	eventually(h.t, time.Minute, "signing in", func() error {
		status, text, err := ask(client, http.MethodPost, h.url()+"/ui/login", fmt.Sprintf(`{"token": %q}`, token))
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("%d %s", status, text)
		}
		return err
	})
	return client
}

// answers holds, for each question, the facts in its answer: each JSON path with its type, and with its value if that
// identifies something. Times, counts and sentences are free to change.
type answers map[string]map[string]bool

var identifying = []string{"name", "uid", "id", "user", "site", "app", "commit", "release", "current", "desired", "bundle",
	"digest", "recipient", "hash", "state", "phase", "ring", "creationTimestamp"}

func answersOf(h *hubProcess, client *http.Client, commands, routes []string) answers {
	h.t.Helper()
	all := answers{}
	for _, command := range commands {
		out, errs, err := h.try(strings.Fields(command)...)
		if !json.Valid([]byte(out)) {
			h.t.Fatalf("atoll %s prints no JSON: %v\n%s%s", command, err, out, errs)
		}
		all[command] = factsIn(out)
	}
	for _, route := range routes {
		eventually(h.t, time.Minute, "GET "+route, func() error {
			status, text, err := ask(client, http.MethodGet, h.url()+route, "")
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("%d %s", status, text)
			}
			all["GET "+route] = factsIn(text)
			return err
		})
	}
	return all
}

func factsIn(text string) map[string]bool {
	facts := map[string]bool{}
	var walk func(at string, v any)
	walk = func(at string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for key, member := range v {
				if key != "managedFields" {
					walk(at+"/"+key, member)
				}
			}
		case []any:
			for _, item := range v {
				walk(at+"[]", item)
			}
		case nil:
		default:
			facts[fmt.Sprintf("%s is a %T", at, v)] = true
			if text, ok := v.(string); ok && slices.Contains(identifying, path.Base(at)) {
				facts[at+" = "+text] = true
			}
		}
	}
	var document any
	if json.Unmarshal([]byte(text), &document) == nil {
		walk("", document)
	}
	return facts
}

// keptIn returns the facts that are missing in the later answers to the same questions.
func (a answers) keptIn(later answers) error {
	var lost []error
	for _, question := range slices.Sorted(maps.Keys(later)) {
		for _, fact := range slices.Sorted(maps.Keys(a[question])) {
			if !later[question][fact] {
				lost = append(lost, fmt.Errorf("%s no longer says that %s", question, fact))
			}
		}
	}
	return errors.Join(lost...)
}
