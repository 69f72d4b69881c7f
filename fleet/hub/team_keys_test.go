package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
)

// keyHolder is a user with a role in some teams.
func keyHolder(t *testing.T, name, role string, teams ...string) *person {
	t.Helper()
	p, grants := &person{t: t}, "/apis/"+api.GroupVersion.String()+"/teamgrants"
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: name}, &p.token)
	for _, team := range teams {
		admin(t, http.MethodPost, grants, json.RawMessage(fmt.Sprintf(
			`{"apiVersion":%q,"kind":"TeamGrant","metadata":{"name":"%s-%s"},"spec":{"team":%[3]q,"role":%q,"subjects":[{"kind":"User","name":%[2]q}]}}`,
			api.GroupVersion.String(), name, team, role)), nil)
		t.Cleanup(func() {
			_ = shared.objects.Resource(api.GroupVersion.WithResource("teamgrants")).Delete(context.WithoutCancel(t.Context()), name+"-"+team, metav1.DeleteOptions{})
		})
		eventually(t, "the grant of "+name, func() string {
			if status, body := call(t, shared.nobody, p.token.Token, http.MethodGet, "/v1/secrets/recipient?team="+team, nil); status != http.StatusOK {
				return body
			}
			return ""
		})
	}
	return p
}

// skopeoAs runs skopeo with a user's token. HUB in an argument stands for the hub's address.
func skopeoAs(t *testing.T, p *person, args ...string) (string, error) {
	t.Helper()
	dir, host := t.TempDir(), strings.TrimPrefix(shared.url, "https://")
	login := checktest.Must(json.Marshal([]byte("user:" + p.token.Token))) // in base64
	remotetest.Write(t, dir, map[string]string{"ca.crt": string(shared.config.CAData), "auth.json": fmt.Sprintf(`{"auths":{%q:{"auth":%s}}}`, host, login)})
	cmd := exec.CommandContext(t.Context(), "skopeo")
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.Replace(arg, "HUB", "docker://"+host, 1))
	}
	cmd.Env = []string{"HOME=" + dir, "SSL_CERT_FILE=" + filepath.Join(dir, "ca.crt"), "REGISTRY_AUTH_FILE=" + filepath.Join(dir, "auth.json")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// imageDir writes an image without layers for skopeo's transport dir, and returns the digest of its config.
func imageDir(t *testing.T, author string) (source string, config digest.Digest) {
	dir, text := t.TempDir(), `{"os":"linux","architecture":"amd64","rootfs":{"type":"layers"},"author":"`+author+`"}`
	config = digest.FromString(text)
	remotetest.Write(t, dir, map[string]string{config.Encoded(): text, "manifest.json": fmt.Sprintf(
		`{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","layers":[],`+
			`"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`, config, len(text))})
	return "dir:" + dir, config
}

func TestTeamsHaveTheirOwnKeysImagesAndCredentials(t *testing.T) {
	needtest.Tools(t, "skopeo")
	platform := fleetClone(t, "keys-platform")
	shop := joinShop(t, "keyed", "north")
	platform.commit("teams", map[string]string{"fleet.yaml": "fleet: 1\nteams: {cards: {namespaces: [cards]}, signs: {namespaces: [signs]}}\n"})
	awaitRollout(t, platform.release(), api.RolloutDone) // or the hub refuses the team's push
	defer func() {
		platform.commit("no teams", map[string]string{"fleet.yaml": "fleet: 1\n"})
		platform.release()
		for _, team := range []string{"cards", "signs"} {
			admin(t, http.MethodDelete, "/apis/"+api.GroupVersion.String()+"/sources/"+team, nil, nil)
		}
	}()
	editor := signIn(t, "keys-editor", "atoll-fleet-editor")
	operator, viewer := keyHolder(t, "keys-operator", "operator", "cards"), keyHolder(t, "keys-viewer", "viewer", "cards", "signs")
	c, remote := newClone(t), checktest.Must(url.Parse(shared.url+"/git/cards"))
	remote.User = url.UserPassword("keys-operator", operator.token.Token)
	c.git("remote", "add", "hub", remote.String())
	refused := func(files map[string]string, want ...string) {
		t.Helper()
		c.commit(want[0], files)
		out, err := c.try("push", "hub", "main")
		if expectPatterns(t, out, want...); err == nil {
			t.Errorf("the push was accepted:\n%s", out)
		}
	}

	// Secrets.
	key := fleetCommand(t, editor, "secret recipient --team cards")
	if own := fleetCommand(t, operator, "secret recipient"); !strings.HasPrefix(key, "age1") || own != key || key == fleetCommand(t, editor, "secret recipient") {
		t.Errorf("the team's key is %q, and its operator gets %q", key, own)
	}
	expectPatterns(t, fleetCommand(t, viewer, "secret recipient"), "add --team with one of cards and signs")
	expectPatterns(t, fleetCommand(t, operator, "secret recipient --team signs"), "has no role in team")
	expectPatterns(t, fleetCommand(t, editor, "secret recipient --team crads"), `there is no team "crads"`)
	encrypted := func(p *person, flags string) map[string]string {
		file := filepath.Join(t.TempDir(), "s.yaml")
		checktest.NoError(t, os.WriteFile(file, []byte(strings.Replace(secretManifest("db", "tulip"), "default", "cards", 1)), 0o600))
		expectPatterns(t, fleetCommand(t, p, "secret encrypt "+flags+" "+file), "is encrypted")
		return map[string]string{"card/app.yaml": "namespace: cards\n", "card/s.yaml": string(checktest.Must(os.ReadFile(file)))}
	}
	refused(encrypted(editor, ""), "key for team cards", "secret encrypt --team cards")
	refused(encrypted(viewer, "--team signs"), "card/s.yaml", "key for team cards")
	c.commit("own secret", encrypted(operator, ""))
	awaitRelease(t, "keyed", c.release())
	app := told(t, shop, "card")
	if values, err := secrets.Unseal(app.Secrets, shop.id.Seal, "keyed", app.Bundle); err != nil || len(values) != 1 || values[0].Value != "tulip" {
		t.Errorf("the site reads %v: %v", values, err)
	}

	// Images.
	private, privateConfig := imageDir(t, "platform")
	own, _ := imageDir(t, "cards")
	for _, step := range []struct {
		who               *person
		from, to, refusal string
	}{
		{editor, private, "HUB/keys/till:1", ""}, {operator, own, "HUB/cards/web:1", ""},
		{operator, "HUB/cards/web:1", "HUB/cards/copy:1", ""}, {viewer, "HUB/cards/copy:1", "dir:" + t.TempDir(), ""},
		{viewer, own, "HUB/cards/web:2", "not allowed"}, {operator, own, "HUB/signs/web:1", "403"},
		{operator, own, "HUB/cards:1", "403"}, {operator, "HUB/keys/till:1", "dir:" + t.TempDir(), "such as cards/app"},
	} {
		if out, err := skopeoAs(t, step.who, "copy", step.from, step.to); (err == nil) != (step.refusal == "") || !strings.Contains(out, step.refusal) {
			t.Errorf("skopeo copy %s %s: %v\n%s", step.from, step.to, err, out)
		}
	}
	for repository, want := range map[string]int{"cards/web": http.StatusNotFound, "cards": http.StatusForbidden} {
		if status, body := call(t, shared.nobody, operator.token.Token, http.MethodGet, "/v2/"+repository+"/blobs/"+privateConfig.String(), nil); status != want {
			t.Errorf("the platform's blob through %s: %d %s", repository, status, body)
		}
	}
	if list := fleetCommand(t, viewer, "registry list"); !strings.Contains(list, "cards/web") || strings.Contains(list, "keys/till") {
		t.Errorf("the team's list is:\n%s", list)
	}
	staging := func(image string) map[string]string {
		return map[string]string{"card/app.yaml": "namespace: cards\nimages: ['" + remote.Host + "/" + image + "']\n"}
	}
	refused(staging("keys/till:1"), "only below cards/")
	c.commit("own image", staging("cards/web:1"))
	c.release()

	// Credentials.
	const password = "only-for-its-teams"
	o := remotetest.New(t, password)
	o.Push("points", "1.0.0", remotetest.Package(t, "points", "1.0.0", nil))
	c.write(map[string]string{"points/app.yaml": "namespace: cards\nchart: {repository: 'oci://" + o.Host + "/team', name: points, version: ^1}"})
	laptop := render.Renderer{Remote: fetch.New(fetch.Config{Dir: t.TempDir(), Personal: true, Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: o.Host, CA: o.CA, Password: password}}, nil
	}})}
	locked, findings := laptop.LockTeam(t.Context(), os.DirFS(c.dir), "cards", false)
	checktest.NoError(t, findings.Err())
	hosts := shared.kube.CoreV1().Secrets(hub.SecretsNamespace)
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "of-teams"}, Type: "fleet.atoll.dev/host"}
	secret.StringData = map[string]string{"host": o.Host, "ca.crt": string(o.CA), "password": password, "teams": "signs"}
	checktest.Must(hosts.Create(t.Context(), secret, metav1.CreateOptions{}))
	defer func() { checktest.NoError(t, hosts.Delete(t.Context(), secret.Name, metav1.DeleteOptions{})) }()
	before := len(o.Logins())
	if refused(map[string]string{render.LockFile: string(locked.Content)}, "its key teams must name cards"); len(o.Logins()) != before {
		t.Error("the hub called a host that is not the team's")
	}
	secret.StringData["teams"] = "signs,cards"
	checktest.Must(hosts.Update(t.Context(), secret, metav1.UpdateOptions{}))
	c.release()
}
