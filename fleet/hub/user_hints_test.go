package hub_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/checktest"
)

// fleetCommand runs `atoll fleet` with a user's token, and returns both output streams.
func fleetCommand(t *testing.T, p *person, line string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kubeconfig")
	err := clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:  map[string]*clientcmdapi.Cluster{"hub": {Server: shared.url, CertificateAuthorityData: shared.config.CAData}},
		AuthInfos: map[string]*clientcmdapi.AuthInfo{"user": {Token: p.token.Token}},
		Contexts:  map[string]*clientcmdapi.Context{"hub": {Cluster: "hub", AuthInfo: "user"}}, CurrentContext: "hub",
	}, path)
	checktest.NoError(t, err)
	var out buffer
	cli.Main(t.Context(), cli.Streams{In: strings.NewReader(""), Out: &out, Err: &out}, append(strings.Fields("atoll fleet "+line), "--kubeconfig", path))
	return out.String()
}

func TestHintsSuitTheUser(t *testing.T) {
	makeSite(t, "hint-north", "north")
	makeSite(t, "hint-south", "south")
	c := fleetClone(t, "hinter")
	c.commit("north only", map[string]string{"stove/app.yaml": "targets: [{sites: region=north}]\n", "stove/m.yaml": keptMap("stove", "warm")})
	release := c.release()
	viewer, editor := grantee(t, "hint-viewer", "viewer", "south", ""), signIn(t, "hint-editor", "atoll-fleet-editor")
	expectPatterns(t, fleetCommand(t, viewer, "registry list"), "show you every site")
	expectPatterns(t, fleetCommand(t, viewer, "rollout hold --reason test "+release), "ask an administrator")
	expectPatterns(t, fleetCommand(t, viewer, "diff --app stove "+release), "no differences at your sites")
	expectPatterns(t, fleetCommand(t, editor, "diff "+release+" "+release), "no differences\n")
	_, body := call(t, shared.nobody, editor.token.Token, http.MethodDelete, "/v1/site-backups/hint-south", nil)
	expectPatterns(t, body, "--role atoll-fleet-admin")
}

func TestGrantsAndReceiversThatSelectNoSite(t *testing.T) {
	makeSite(t, "selected", "north")
	root, objects := signIn(t, "selector-admin", "atoll-fleet-admin"), "/apis/"+api.GroupVersion.String()
	const warning = "selects no site: did you mean region=north"
	for _, verb := range []string{"create", "grant"} {
		expectPatterns(t, fleetCommand(t, root, "user "+verb+" typo --role viewer --sites region=nroth"), warning)
	}
	defer call(t, shared.http, "", http.MethodDelete, objects+"/grants/user-typo-viewer", nil)
	expectPatterns(t, fleetCommand(t, root, "user grant typo --role viewer --sites region=north"), "^grant user-typo-viewer made\n$")

	chat := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer chat.Close()
	receiver := json.RawMessage(`{"apiVersion":"` + api.GroupVersion.String() + `","kind":"Receiver","metadata":{"name":"typo"},` +
		`"spec":{"webhook":{"url":"` + chat.URL + `"},"selector":{"matchLabels":{"region":"nroth"}}}}`)
	if code, body := call(t, shared.http, "", http.MethodPost, objects+"/receivers", receiver); code != http.StatusCreated {
		t.Fatal(code, body)
	}
	defer call(t, shared.http, "", http.MethodDelete, objects+"/receivers/typo", nil)
	expectPatterns(t, fleetCommand(t, root, "receiver list"), warning)
	eventually(t, "the test alert", func() string {
		if out := fleetCommand(t, root, "receiver test typo"); !strings.Contains(out, warning) || !strings.Contains(out, "accepted") {
			return out
		}
		return ""
	})
}

// RBAC cannot tell a receiver's Secret from the other Secrets of the namespace, so no role of the fleet covers it.
func TestTheManualNamesTheCredentialForSecrets(t *testing.T) {
	token := signIn(t, "secrets-admin", "atoll-fleet-admin").token.Token
	if code, _ := call(t, shared.nobody, token, http.MethodGet, "/api/v1/namespaces/atoll-fleet/secrets", nil); code != http.StatusForbidden {
		t.Errorf("atoll-fleet-admin lists the hub's Secrets: %d", code)
	}
	for _, page := range []string{"alerts", "images", "registry", "remote-sources"} {
		text, err := os.ReadFile("../../docs/fleet/" + page + ".md")
		checktest.NoError(t, err)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, " -n atoll-fleet ") && !strings.Contains(line, "admin.kubeconfig") {
				t.Errorf("%s.md: needs admin.kubeconfig: %s", page, line)
			}
		}
	}
}
