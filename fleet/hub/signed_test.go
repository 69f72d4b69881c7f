package hub_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/fleet/git/signers/signerstest"
	"github.com/atollhq/atoll/internal/checktest"
)

const sourcesPath = "/apis/fleet.atoll.dev/v1alpha1/sources"

// expectCommand runs `atoll fleet` as the administrator, and requires an exit code and a text in the output.
func expectCommand(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	var out bytes.Buffer
	args = append([]string{"atoll", "fleet"}, append(args, "--kubeconfig", filepath.Join(shared.dir, "admin.kubeconfig"))...)
	if got := cli.Main(t.Context(), cli.Streams{Out: &out, Err: &out}, args); got != code || !strings.Contains(out.String(), want) {
		t.Fatalf("%s: exit code %d, want %d and %q:\n%s", args, got, code, want, &out)
	}
}

func patchSourceSpec(name, spec string) error {
	_, err := shared.objects.Resource(api.GroupVersion.WithResource("sources")).
		Patch(context.Background(), name, types.MergePatchType, []byte(`{"spec":`+spec+`}`), metav1.PatchOptions{})
	return err
}

func createSource(t *testing.T, name string, spec api.SourceSpec) {
	t.Helper()
	admin(t, http.MethodPost, sourcesPath, api.Source{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Source"}, ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec,
	}, nil)
	t.Cleanup(func() {
		checktest.NoError(t, shared.objects.Resource(api.GroupVersion.WithResource("sources")).Delete(context.Background(), name, metav1.DeleteOptions{}))
	})
}

// awaitSource waits for a state, a part of the message, and the signer's owner, which is "" for none.
func awaitSource(t *testing.T, name, state, message, signer string) api.SourceStatus {
	t.Helper()
	var source api.Source
	eventually(t, fmt.Sprintf("source %s: %s, %q, signed by %q", name, state, message, signer), func() string {
		source = api.Source{}
		admin(t, http.MethodGet, sourcesPath+"/"+name, nil, &source)
		owner, _, _ := strings.Cut(source.Status.SignedBy, "@")
		if source.Status.State != state || !strings.Contains(source.Status.Message, message) || owner != signer {
			return fmt.Sprintf("%+v", source.Status)
		}
		return ""
	})
	return source.Status
}

// signWith makes git sign with an SSH key's path or an OpenPGP fingerprint, or not at all with "".
func (c *clone) signWith(key string) {
	format := "openpgp"
	if filepath.IsAbs(key) {
		format = "ssh"
	}
	c.git("config", "gpg.format", format)
	c.git("config", "user.signingKey", key)
	c.git("config", "commit.gpgSign", fmt.Sprint(key != ""))
}

func (c *clone) commitSigned(key string) string {
	c.signWith(key)
	c.git("commit", "-q", "--allow-empty", "-m", "signed with "+filepath.Base(key))
	return strings.TrimSpace(c.git("rev-parse", "HEAD"))
}

func (c *clone) pushRefused(cause string, args ...string) {
	c.t.Helper()
	if out, err := c.try(append([]string{"push", "hub"}, args...)...); err == nil || !strings.Contains(out, cause) || !strings.Contains(out, "try: ") {
		c.t.Fatalf("push %s: %v; want a refusal with %q and a remedy:\n%s", args, err, cause, out)
	}
}

func TestSignedCommitsOfTheReleasedSource(t *testing.T) {
	keys := signerstest.New(t)
	ann, _ := keys.SSHKey("ann", "ed25519")
	eve, _ := keys.SSHKey("eve", "ed25519")
	bob := keys.PGPKey("bob", "ed25519", "cert", "never")
	keys.GPG("", "--quick-add-key", bob, "ed25519", "sign", "never")
	c := fleetClone(t, "signing-sam")
	c.commit("unsigned", map[string]string{"signed/app.yaml": "{}\n", "signed/config.yaml": waveConfig("signed")})
	unsigned := c.release()
	t.Cleanup(func() { checktest.NoError(t, patchSourceSpec("fleet", `{"verify":null,"branch":"main"}`)) })

	// Without usable keys, nothing is accepted.
	checktest.NoError(t, patchSourceSpec("fleet", `{"verify":{"secretRef":"sam-keys"}}`))
	awaitSource(t, "fleet", "Failed", "atoll-fleet/sam-keys: it does not exist", "")
	c.commitSigned(ann)
	c.pushRefused("it does not exist", "main")
	checktest.Must(shared.kube.CoreV1().Secrets("atoll-fleet").Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "sam-keys"}}, metav1.CreateOptions{}))
	c.pushRefused("no key is listed", "main")

	expectCommand(t, 2, "either --keys or --off", "source", "verify", "fleet")
	expectCommand(t, 1, "this is a private key", "source", "verify", "fleet", "--keys", ann)
	expectCommand(t, 1, "atoll fleet source list", "source", "verify", "flet", "--keys", ann+".pub")
	bobFile := keys.Write("bob.asc", keys.GPG("", "--export", bob))
	expectCommand(t, 0, bob, "source", "verify", "fleet", "--keys", ann+".pub", "--keys", bobFile)
	if status := awaitSource(t, "fleet", "Ready", "", ""); status.Release != unsigned || status.Message != "" {
		t.Errorf("the unsigned head does not stay released: %+v", status)
	}
	expectCommand(t, 0, "no listed key", "source", "list")

	expectCommand(t, 0, "Signed by ann@example.com (SSH SHA256:", "release", "show", c.release())
	awaitSource(t, "fleet", "Ready", "", "ann")
	c.commitSigned("")
	c.pushRefused("it is not signed", "main")
	c.git("push", "hub", "main:unreviewed")
	c.commitSigned(eve)
	c.pushRefused("which is not listed", "main")
	c.commitSigned(bob)
	last := c.release()
	expectCommand(t, 0, "Signed by bob@example.com (OpenPGP "+bob, "release", "show", last)

	// Another branch becomes the head without a push.
	checktest.NoError(t, patchSourceSpec("fleet", `{"branch":"unreviewed"}`))
	if status := awaitSource(t, "fleet", "Failed", "it is not signed", ""); status.Release != last {
		t.Errorf("an unsigned branch is released: %+v", status)
	}
	checktest.NoError(t, patchSourceSpec("fleet", `{"branch":"main"}`))
	awaitSource(t, "fleet", "Ready", "", "bob")

	c.commitSigned(bob)
	keys.GPG("key 1\nrevkey\ny\n0\n\ny\nsave\n", "--command-fd=0", "--edit-key", bob)
	expectCommand(t, 0, bob, "source", "verify", "fleet", "--keys", keys.Write("bob.asc", keys.GPG("", "--export", bob)))
	c.pushRefused("revoked", "main")
	awaitSource(t, "fleet", "Ready", "", "")

	expectCommand(t, 0, "accepts unsigned", "source", "verify", "fleet", "--off")
	c.commitSigned("")
	c.release()
	for _, secret := range checktest.Must(shared.kube.CoreV1().Secrets("atoll-fleet").List(t.Context(), metav1.ListOptions{})).Items {
		if strings.HasPrefix(secret.Name, "signers.fleet.") {
			t.Errorf("the Secret %s is left behind", secret.Name)
		}
	}
}

// One hosted Source plays the Git host of a pulled one. Its branch is not main, so it accepts force pushes.
func TestSignedCommitsOfOtherSources(t *testing.T) {
	keys := signerstest.New(t)
	ann, public := keys.SSHKey("ann", "ed25519")
	allowed := keys.Write("allowed_signers", `ann@example.com namespaces="git" `+public)
	createSource(t, "signed-host", api.SourceSpec{Type: "Hosted", Branch: "prod"})
	c, remote := newClone(t), checktest.Must(url.Parse(userURL(t, "signing-sue", "atoll-fleet-editor", "signed-host")))
	c.git("remote", "add", "hub", remote.String())
	first := c.commitSigned(ann)
	eventually(t, "the repository", func() string {
		_, err := c.try("push", "hub", "main:prod")
		return why(err)
	})

	token, _ := remote.User.Password()
	checktest.Must(shared.kube.CoreV1().Secrets("atoll-fleet").Create(t.Context(), &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "signed-host"}, Data: map[string][]byte{"password": []byte(token), "ca.crt": shared.config.CAData},
	}, metav1.CreateOptions{}))
	createSource(t, "signed-pull", api.SourceSpec{
		Type: "Git", URL: shared.url + "/git/signed-host", Branch: "prod", SecretRef: "signed-host", Verify: &api.SourceVerify{SecretRef: "absent"},
	})
	awaitSource(t, "signed-pull", "Failed", "it does not exist", "")
	expired := keys.Write("expired", `ann@example.com valid-before="20200101" `+public)
	expectCommand(t, 0, "Warning: no listed key can sign now", "source", "verify", "signed-pull", "--keys", expired)
	expectCommand(t, 0, "ann@example.com", "source", "verify", "signed-pull", "--keys", allowed)
	awaitSource(t, "signed-pull", "NotReleased", "", "ann")

	minutes := 10
	pushAndPull := func(commit, state, message string) api.SourceStatus {
		t.Helper()
		c.git("push", "-f", "hub", commit+":refs/heads/prod")
		minutes++ // a changed spec is pulled at once
		checktest.NoError(t, patchSourceSpec("signed-pull", fmt.Sprintf(`{"interval":"%dm"}`, minutes)))
		return awaitSource(t, "signed-pull", state, message, "ann")
	}
	pushAndPull(c.commitSigned(""), "Failed", "it is not signed; try: sign with a listed key")
	awaitSource(t, "signed-pull", "Failed", "merge by fast-forward", "ann")
	second := c.commitSigned(ann)
	if status := pushAndPull(second, "NotReleased", ""); status.Commit != second {
		t.Errorf("a signed commit on top of an unsigned one: %+v", status)
	}
	pushAndPull(first, "Failed", "commit "+first[:7]) // an old signed commit
	c.git("reset", "--hard", first)
	rewritten := c.commitSigned(ann)
	pushAndPull(rewritten, "Failed", "commit "+rewritten[:7])
	awaitSource(t, "signed-pull", "Failed", "does not descend from "+second[:7], "ann")
	rejoined := strings.TrimSpace(c.git("commit-tree", "-S", "-m", "Rejoin", "-p", "HEAD", "-p", second, "HEAD^{tree}")) // the remedy
	if status := pushAndPull(rejoined, "NotReleased", ""); status.Commit != rejoined {
		t.Errorf("after the remedy: %+v", status)
	}

	expectCommand(t, 0, "ann@example.com", "source", "verify", "signed-host", "--keys", allowed)
	awaitSource(t, "signed-host", "NotReleased", "", "ann")
	c.pushRefused("does not descend", "-f", first+":prod")
	c.pushRefused("cannot be deleted", ":prod")
	c.git("reset", "--hard", rejoined)
	c.commitSigned("")
	c.pushRefused("it is not signed", "main:prod")

	err := patchSourceSpec("signed-pull", fmt.Sprintf(`{"type":"Archive","checksum":"sha256:%064d"}`, 0))
	if !strings.Contains(why(err), "an archive has no commit signature") {
		t.Errorf("an archive that requires signatures: %v", err)
	}
}
