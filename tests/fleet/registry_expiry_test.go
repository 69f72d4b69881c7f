package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// docker-registry's password changes after a push, as Amazon ECR's does every twelve hours.
func TestRegistryPasswordExpires(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Registries)
	dir, address := t.TempDir(), porttest.Reserve(t).String()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	h := startLoopbackHub(t)
	u, w := newRegistryUser(h, "ci", "atoll-fleet-editor").in(t, "docker-registry"), newWorktree(h, "ann")
	simulate(h, "sim", 1)
	setPassword := func(password string) {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		noError(t, err)
		noError(t, os.WriteFile(filepath.Join(dir, "htpasswd"), fmt.Appendf(nil, "hub:%s\n", hash), 0o600))
		helper := fmt.Appendf(nil, "#!/bin/sh\necho '{\"Username\":\"hub\",\"Secret\":%q}'\n", password)
		noError(t, os.WriteFile(filepath.Join(dir, "docker-credential-vendor"), helper, 0o700))
	}
	setPassword("first")
	startPeer(t, dir, nil, "docker-registry", "serve", write(t, fmt.Sprintf("version: 0.1\nhttp: {addr: %q}\n"+
		"storage: {filesystem: {rootdirectory: %q}}\nauth: {htpasswd: {realm: vendor, path: htpasswd}}\n", address, dir)))
	images := []layout{newLayout(t, 4<<20), newLayout(t, 1<<20), newLayout(t, 1<<20)}
	for i, l := range images {
		eventually(t, time.Minute, "a push to docker-registry", func() error {
			_, err := u.try("skopeo", "copy", "--dest-tls-verify=false", "--dest-creds=hub:first", "oci:"+l.dir, fmt.Sprintf("docker://%s/scale:%d", address, i))
			return err
		})
	}
	list := func(login ...string) {
		h.kubectl("-n", "atoll-fleet", "delete", "secret", "vendor", "--ignore-not-found")
		args := []string{"-n", "atoll-fleet", "create", "secret", "generic", "vendor", "--type", "fleet.atoll.dev/host"}
		for _, setting := range append(login, "host="+address, "images=true", "plainHTTP=true") {
			args = append(args, "--from-literal="+setting)
		}
		h.kubectl(args...)
	}
	cached := func(l layout) string { return strings.Replace(address, ":", "_", 1) + "/scale@" + l.manifest.String() }
	release := func(l layout) {
		w.commit("scale", map[string]string{"fleet.yaml": "fleet: 1\n", "scale/app.yaml": "", "scale/scale.yaml": fmt.Sprintf(
			"apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: scale}\nspec: {selector: {matchLabels: {a: b}}, template: "+
				"{metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: '%s/scale@%s'}]}}}\n", address, l.manifest)})
		w.push()
	}
	awaitLayer := func(l layout) {
		t.Helper()
		eventually(t, 2*time.Minute, "the layer at the hub", func() error {
			_, err := os.Stat(filepath.Join(h.dir, "images", "blobs", "sha256", l.layer.Encoded()))
			return err
		})
	}
	awaitNote := func(want bool, parts ...string) {
		t.Helper()
		eventually(t, 2*time.Minute, "the rollout's message", func() error {
			out := h.atoll("fleet", "rollout", "list")
			if mentions(out, append(parts, "the hub lacks layers")...) != want {
				return fmt.Errorf("the rollouts are:\n%s", out)
			}
			t.Log(out)
			return nil
		})
	}

	t.Log("the hub fetches a release's layers although nobody asks")
	list("username=hub", "password=first")
	release(images[0])
	awaitLayer(images[0])
	u.run("skopeo", "inspect", "--raw", "docker://"+u.image(cached(images[1]))) // so that the next push is accepted
	setPassword("second")
	u.wantImage(cached(images[0]), images[0])

	t.Log("the rollout says what the hub could not fetch, until a credential helper gives the password")
	release(images[1])
	awaitNote(true, "401", "the hub's Secret for host "+address)
	list("credentialHelper=absent")
	awaitNote(true, "install docker-credential-absent")
	list("credentialHelper=vendor")
	awaitLayer(images[1])
	awaitNote(false)

	t.Log("the next password needs no person")
	setPassword("third")
	release(images[2])
	awaitLayer(images[2])
}
