package hub_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// Each function here plants marked values in one kind of place, and returns once the hub has failed with them.

const (
	leakSite, leakTeam = "leaky", "points"
	// Places whose name begins so are shown, as they were written, to those who may read the repository or the object.
	inRepository, inSourceURL, inReceiverURL = "repository", "source URL", "receiver URL"
)

func storeSecret(t *testing.T, name string, kind corev1.SecretType, data map[string]string) {
	checktest.Must(shared.kube.CoreV1().Secrets(hub.SecretsNamespace).Create(t.Context(),
		&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Type: kind, StringData: data}, metav1.CreateOptions{}))
}

func awaitText(t *testing.T, what, want string, read func() string) {
	t.Helper()
	eventually(t, what, func() string {
		if text := read(); !strings.Contains(text, want) {
			return fmt.Sprintf("no %q in %.2000s", want, text)
		}
		return ""
	})
}

// plantInArchive must come first: the hub fetches only the fleet's own Source as an archive, and not if it has teams.
func plantInArchive(t *testing.T) {
	address := shared.echo.secure.URL + "/broken.tgz?v=" + mark(inSourceURL+" of an archive") // a name that the hub takes for harmless
	storeSecret(t, "echo", "fleet.atoll.dev/host", map[string]string{
		"host": shared.echo.host(), "ca.crt": shared.echo.ca, "username": "fleet", "password": mark("host password"), "images": "true", "teams": "*",
	})
	checktest.NoError(t, patchSourceSpec("fleet", fmt.Sprintf(`{"type":"Archive","url":%q,"checksum":"sha256:%064d"}`, address, 0)))
	search(t, "the status of an archive", awaitSource(t, "fleet", "Failed", shared.echo.host(), "").Message)
	checktest.NoError(t, patchSourceSpec("fleet", `{"type":"Hosted","url":null,"checksum":null}`))
}

// plantInRepository releases Secrets in every form to a site, and returns the platform's working copy and its release.
func plantInRepository(t *testing.T) (c *clone, release string, store *shop) {
	var key struct{ Recipient string }
	admin(t, http.MethodGet, "/v1/secrets/recipient", nil, &key)
	makeSite(t, leakSite, "south")
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: leakSite}, &made)
	shared.planted["enrolment token"] = made.Text
	store = open(t, enrolShop(t, "", made.Text))
	encrypted := checktest.Must(secrets.Encrypt([]byte(secretManifest("sealed", mark("encrypted value"))), []string{key.Recipient}, "", time.Now()))
	c = fleetClone(t, "leak-pusher")
	c.commit("secrets", map[string]string{
		"fleet.yaml": fmt.Sprintf("fleet: 1\ngroups: {all: {sites: region=south, variables: {pin: %s}}}\nteams: {%s: {namespaces: [%[2]s]}}\n",
			mark(inRepository+" variable"), leakTeam),
		"till/app.yaml":    "variables: {pin: {type: string}}\nallow: {clearText: [Secret/clear]}\n",
		"till/sealed.yaml": string(encrypted),
		"till/clear.yaml":  secretManifest("clear", mark(inRepository+" clear text")),
		"till/filled.yaml": secretManifest("filled", `"${pin}"`),
	})
	release = awaitRollout(t, c.release(), api.RolloutDone).Name
	store.runs("till", "filled")
	return c, release, store
}

// failAtHosts lets pushes fail at a chart repository, an archive's host and a registry, which all have the login of
// plantInArchive. It returns the files of the apps that fail, by the name of the failure.
func failAtHosts(t *testing.T, c *clone) map[string]map[string]string {
	app := func(text string) string { return "namespace: " + leakTeam + "\n" + text + "\n" }
	origin, laptop := remotetest.New(t, ""), newClone(t)
	origin.Push("menu", "1.0.0", remotetest.Package(t, "menu", "1.0.0", nil))
	chart := app("chart: {repository: 'oci://" + origin.Host + "/team', name: menu, version: ^1}")
	laptop.write(map[string]string{"fleet.yaml": "fleet: 1", "menu/app.yaml": chart})
	renderer := render.Renderer{Remote: fetch.New(fetch.Config{Dir: t.TempDir(), Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: origin.Host, CA: origin.CA}}, nil
	}})}
	locked, findings := renderer.Lock(t.Context(), os.DirFS(laptop.dir), false)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	apps := map[string]map[string]string{
		"clear text": {"menu/app.yaml": app(""), "menu/s.yaml": strings.Replace(secretManifest("s", mark("refused value")), "default", leakTeam, 1)},
		"bad YAML":   {"menu/app.yaml": app(""), "menu/s.yaml": secretManifest("s", "*"+mark("refused alias"))},
	}
	for _, path := range []string{"/team", "/broken"} {
		moved := strings.NewReplacer(origin.Host+"/team", shared.echo.host()+path)
		apps["chart"+path] = map[string]string{"menu/app.yaml": moved.Replace(chart), render.LockFile: moved.Replace(string(locked.Content))}
		apps["archive"+path] = map[string]string{"menu/app.yaml": app(fmt.Sprintf(
			"engine: kustomize\narchive: {url: '%s%s/menu.tgz', checksum: 'sha256:%064d'}", shared.echo.secure.URL, path, 0))}
		image := shared.echo.host() + path + "/menu:1"
		apps["image"+path] = map[string]string{
			"menu/app.yaml": app(""), "menu/pod.yaml": "{apiVersion: v1, kind: Pod, metadata: {name: menu}, spec: {containers: [{name: a, image: '" + image + "'}]}}",
		}
		_, body := call(t, shared.http, "", http.MethodGet, "/v2/"+strings.Replace(shared.echo.host(), ":", "_", 1)+path+"/menu/manifests/1", nil)
		search(t, "a pull through the hub's registry", body)
	}
	for name, files := range apps {
		c.commit(name, files)
		out, err := c.try("push", "hub", "main")
		if err == nil {
			t.Fatalf("the push of %s passes:\n%s", name, out)
		}
		search(t, "the refusal of a push of "+name, out)
		c.git("reset", "-q", "--hard", "HEAD^")
	}
	shared.echo.await(t, "host password")
	return apps
}

// plantInSources returns the names of Sources that fail.
func plantInSources(t *testing.T) (names []string) {
	storeSecret(t, "ca", "", map[string]string{"ca.crt": shared.echo.ca})
	storeSecret(t, "login", "", map[string]string{"ca.crt": shared.echo.ca, "username": "hub", "password": mark("Git password")})
	storeSecret(t, "webhook", "", map[string]string{"token": mark("webhook token")})
	storeSecret(t, "key", "", map[string]string{"identity": mark("SSH key"), "known_hosts": "x"})
	storeSecret(t, "signers", "", map[string]string{"keys": mark("private key among signers")})
	at := func(login, path string) string { return "https://" + login + shared.echo.host() + path }
	for name, spec := range map[string]api.SourceSpec{
		"refused": {Type: "Git", URL: at("", "/a.git"), SecretRef: "login", WebhookSecretRef: "webhook"},
		"broken":  {Type: "Git", URL: at("", "/broken.git"), SecretRef: "login"},
		"ssh":     {Type: "Git", URL: "ssh://git@" + shared.echo.host() + "/a.git", SecretRef: "key"},
		"signed":  {Type: "Git", URL: at("", "/a.git"), SecretRef: "login", Verify: &api.SourceVerify{SecretRef: "signers"}},
	} {
		createSource(t, name, spec)
		names = append(names, name)
	}
	for _, name := range names {
		awaitSource(t, name, "Failed", "", "")
	}
	shared.echo.await(t, "Git password")
	for _, address := range []string{
		at(mark(inSourceURL+" user")+"@", "/a.git"), at("hub:"+mark(inSourceURL+" password")+"@", "/a.git"),
		at("", "/a.git?private_token="+mark(inSourceURL+" query")), "git://hub:" + mark(inSourceURL+" of another scheme") + "@" + shared.echo.host() + "/a.git",
	} {
		code, refusal := call(t, shared.http, "", http.MethodPost, sourcesPath, api.Source{
			TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Source"},
			ObjectMeta: metav1.ObjectMeta{Name: "with-login"}, Spec: api.SourceSpec{Type: "Git", URL: address},
		})
		if search(t, "the refusal of a Source", refusal); code != http.StatusUnprocessableEntity {
			t.Errorf("a Source with a secret in its URL gets %d", code)
		}
	}
	_, body := call(t, shared.nobody, "wrong", http.MethodPost, "/v1/webhooks/refused", "{}")
	search(t, "the answer to a webhook", body)
	return names
}

// plantInCommitStatuses lets the hub pull a team's failing apps from a hosted Source, and post why they are refused.
func plantInCommitStatuses(t *testing.T, apps map[string]map[string]string) {
	createSource(t, "origin", api.SourceSpec{Type: "Hosted", Branch: "main"})
	awaitSource(t, "origin", "NotReleased", "", "")
	origin := newClone(t)
	origin.git("remote", "add", "hub", userURL(t, "leak-ci", "atoll-fleet-editor", "origin"))
	shared.planted["token of the pull"] = origin.token()
	storeSecret(t, "origin", "", map[string]string{"password": origin.token(), "ca.crt": string(shared.config.CAData)})
	storeSecret(t, "statuses", "", map[string]string{"password": mark("commit status token"), "ca.crt": shared.echo.ca})
	source := func() string {
		return string(checktest.Must(json.Marshal(checktest.Must(kinds.Get[api.Source](t.Context(), shared.objects, leakTeam)).Status)))
	}
	hours := 0
	for name, files := range apps {
		origin.git("rm", "-qr", "--ignore-unmatch", ".")
		commit := origin.commitHash(files)
		origin.git("push", "hub", "main")
		hours++ // a changed spec is pulled at once
		checktest.NoError(t, patchSourceSpec(leakTeam, fmt.Sprintf(`{"type":"Git","url":"%s/git/origin","secretRef":"origin","interval":"%dh",
			"commitStatus":{"provider":"GitHub","secretRef":"statuses","apiURL":"%s/api"}}`, shared.url, hours, shared.echo.secure.URL)))
		awaitText(t, "the refusal of "+name, `"refused":{"commit":"`+commit, source)
		search(t, "the Source after "+name, source())
	}
	awaitText(t, "a commit status", "refused", shared.echo.messages.String)
	awaitText(t, "the failure of a commit status", "answered 401", source)
	shared.echo.await(t, "commit status token")
}

// plantInReceivers returns the names of Receivers that fail to deliver an alert.
func plantInReceivers(t *testing.T) (names []string) {
	hook := shared.echo.secure.URL + "/hook/"
	for name, r := range map[string]struct {
		url    string
		secret map[string]string
	}{
		"chat":   {"", map[string]string{"url": hook + mark("chat path") + "?key=" + mark("chat query")}},
		"bearer": {hook + mark(inReceiverURL), map[string]string{"token": mark("receiver token")}},
		"basic":  {hook, map[string]string{"username": "hub", "password": mark("receiver password")}},
		"signs":  {hook, map[string]string{"signingSecret": mark("malformed signing secret")}},
	} {
		r.secret["ca.crt"] = shared.echo.ca
		storeSecret(t, "receiver-"+name, api.ReceiverSecretType, r.secret)
		admin(t, http.MethodPost, fleetPath+"receivers", api.Receiver{
			TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Receiver"}, ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: api.ReceiverSpec{Webhook: &api.WebhookReceiver{URL: r.url}},
		}, nil)
		_, body := call(t, shared.http, "", http.MethodPost, "/v1/receivers/"+name+"/test", nil)
		search(t, "the test of receiver "+name, body)
		names = append(names, name)
	}
	checktest.NoError(t, shared.hub.Sites().Modify(t.Context(), leakSite, func(s *api.Site) (bool, error) {
		s.Status.TakeTrade(wire.Trade{State: wire.CannotTrade}, "n1", time.Now()) // a server's verdict alerts at once
		return true, nil
	}))
	for _, name := range names {
		awaitText(t, "receiver "+name, "Failing", func() string {
			return fmt.Sprint(checktest.Must(kinds.Get[api.Receiver](t.Context(), shared.objects, name)).Status)
		})
	}
	shared.echo.await(t, "chat path", "chat query", inReceiverURL, "receiver token", "receiver password")
	return names
}

// failWithSettings uses what plantInSettings has planted.
func failWithSettings(t *testing.T, store *shop) {
	visitor := &person{t: t}
	visitor.openBrowser()
	var begun struct{ URL string }
	_, body, _ := visitor.ask(http.MethodPost, "/ui/sso/begin", nil, "Origin", shared.url)
	checktest.NoError(t, json.Unmarshal([]byte(body), &begun))
	state := checktest.Must(url.Parse(begun.URL)).Query().Get("state")
	_, body, _ = visitor.ask(http.MethodPost, "/ui/sso/finish", map[string]string{"query": "code=x&state=" + state}, "Origin", shared.url)
	search(t, "the refusal of a sign-in", body)

	logs := telemetry.EncodeLogs([]telemetry.Log{{Namespace: "shop", Pod: "till", Container: "a", Lines: []telemetry.Line{{Nanos: 1, Text: "sold"}}}})
	batch := telemetry.EncodeRequest([]telemetry.Batch{{Node: "n1", Stream: telemetry.PodLogs, Last: 1, Data: telemetry.Compress(logs)}})
	request := checktest.Must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://hub"+wire.PathTelemetry, bytes.NewReader(batch)))
	search(t, "the answer to a site's logs", bodyOf(t, checktest.Must(store.client.RoundTrip(request))))

	awaitText(t, "the hub's backup", "AccessDenied", func() string {
		var status hubapi.Status
		admin(t, http.MethodGet, "/v1/status", nil, &status)
		return fmt.Sprintf("%+v", status.Backup)
	})
	shared.echo.await(t, "client secret", "log store password", "log store query", "bucket token")
}
