package fleet_test

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// pushImage packs one file as /bin/NAME of an image, pushes it with skopeo as the worktree's user, and returns its digest.
func (w *worktree) pushImage(repository, name string, content []byte) string {
	t := w.h.t
	t.Helper()
	var archive bytes.Buffer
	file := filepath.Join(t.TempDir(), name)
	noError(t, os.WriteFile(file, content, 0o600))
	noError(t, images.Pack(&archive, images.Image{Ref: w.h.address + "/" + repository}, file))
	noError(t, os.WriteFile(file+".tar", archive.Bytes(), 0o600))
	return w.pushArchive(repository, file+".tar")
}

// pushArchive is pushImage for an OCI archive.
func (w *worktree) pushArchive(repository, archive string) string {
	t := w.h.t
	t.Helper()
	if _, err := exec.LookPath("skopeo"); err != nil {
		t.Fatal("skopeo is missing: scripts/deps test")
	}
	dir := t.TempDir()
	skopeo := func(stdin string, args ...string) {
		t.Helper()
		argv := slices.Concat(w.h.in, []string{"skopeo", "--insecure-policy"}, args)
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Env = append(w.env[:len(w.env):len(w.env)], "SSL_CERT_FILE="+w.h.caFile(), "NO_PROXY=*",
			"REGISTRY_AUTH_FILE="+filepath.Join(dir, "auth.json"))
		cmd.Stdin = strings.NewReader(stdin)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("skopeo %s: %v\n%s", args[0], err, out)
		}
	}
	remote, err := url.Parse(strings.TrimSpace(w.git("remote", "get-url", "hub")))
	noError(t, err)
	token, _ := remote.User.Password()
	skopeo(token, "login", "--username", remote.User.Username(), "--password-stdin", w.h.address)
	skopeo("", "copy", "--digestfile", filepath.Join(dir, "digest"), "oci-archive:"+archive, "docker://"+w.h.address+"/"+repository)
	digest, err := os.ReadFile(filepath.Join(dir, "digest"))
	noError(t, err)
	return string(digest)
}

// wantText fails unless a text has all parts, however its columns are spaced.
func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Fatalf("want %q in:\n%s", part, text)
		}
	}
}

// What `git push` does about images, with a real hub and simulated sites.
func TestPushPinsImages(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	w := newWorktree(h, "ann")
	simulate(h, "shop", 2)
	till := func(tag string) map[string]string {
		return map[string]string{"till/pod.yaml": "apiVersion: v1\nkind: Pod\nmetadata: {name: till}\nspec:\n" +
			"  containers: [{name: till, image: '" + h.address + "/till:" + tag + "'}]\n"}
	}
	push := func(message string, files map[string]string, want ...string) string {
		t.Helper()
		w.commit(message, files)
		out := w.git("push", "hub", "main")
		t.Log(out)
		wantText(t, out, want...)
		release := w.released(out)
		awaitActive(h, release, 2)
		return release
	}
	refused := func(want ...string) {
		t.Helper()
		out, err := w.try("push", "hub", "main")
		if err == nil {
			t.Fatalf("the push was accepted:\n%s", out)
		}
		t.Log(out)
		wantText(t, out, want...)
	}
	short := func(digest string) string { return strings.TrimPrefix(digest, "sha256:")[:12] }

	w.commit("the till", till("1"))
	w.commit("the fleet", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": "# no settings\n"})
	refused("till/pod.yaml:5", "/till:1: the hub has no such image", "try: push the image to the hub first")

	first := w.pushImage("till:1", "till", imagetest.Noise(1, 300_000))
	pinned := push("a note", map[string]string{"README": "1"}, "at most 29", "KiB to fetch for a site", "/till:1 till "+short(first))
	if diff, _, _ := h.try("fleet", "diff", w.dir); strings.Contains(diff, "image:") {
		t.Errorf("the digest shows as a difference:\n%s", diff)
	}

	second := w.pushImage("till:1", "till", imagetest.Noise(2, 300_000))
	backup := filepath.Join(t.TempDir(), "hub.backup")
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", backup)
	h.stop(syscall.SIGTERM)
	h.dir = filepath.Join(t.TempDir(), "restored")
	h.atoll("hub", "restore", "--from", backup, "--data-dir", h.dir)
	h.start()
	push("another note", map[string]string{"README": "2"}, "0 of 2 sites get", "the tag has moved to "+short(second))
	followed := push("follow the tag", map[string]string{"till/app.yaml": "repin: 1\n"}, "2 of 2 sites get", "was "+short(first))
	diff, _, _ := h.try("fleet", "diff", pinned, followed)
	wantText(t, diff, "/till:1@"+first, "/till:1@"+second)

	// A site that is edited after the push names an image that the push has not seen.
	scale := till("${version}")["till/pod.yaml"]
	push("an image through a variable", map[string]string{
		"scale/app.yaml": "variables: {version: {type: string, default: '1'}}\n",
		"scale/pod.yaml": strings.ReplaceAll(scale, "name: till", "name: scale"),
	}, "scale new 2")
	site := h.kubectl("get", "sites", "-o", "jsonpath={.items[0].metadata.name}")
	edit := func(version string) {
		h.kubectl("patch", "site", site, "--type", "merge", "-p", `{"spec":{"variables":{"version":"`+version+`"}}}`)
	}
	await := func(want string, args ...string) {
		t.Helper()
		eventually(t, 3*time.Minute, want, func() error {
			if out, err := h.ask(args...); !strings.Contains(out, want) {
				return fmt.Errorf("%q, %w", out, err)
			}
			return nil
		})
	}
	rendered := []string{"kubectl", "get", "--raw", "/v1/releases/newest/rendered?app=scale&site=" + site}
	edited := w.pushImage("till:edited", "till", imagetest.Noise(4, 1000))
	edit("edited")
	await("/till:edited@"+edited, rendered...)
	if tier.Long() { // the hub looks for a missing image once a minute
		edit("late")
		await("/till:late: the hub has no such image", "fleet", "why", site)
		await("/till:late@"+w.pushImage("till:late", "till", imagetest.Noise(5, 1000)), rendered...)
		await("2/2", "kubectl", "get", "site", site, "-o", "jsonpath={.status.apps.ready}/{.status.apps.total}")
	}

	h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "image-keys", "--type", "fleet.atoll.dev/image-keys",
		"--from-file", "../../fleet/hub/images/signature/testdata/cosign.pub")
	w.pushImage("till:2", "till", imagetest.Noise(3, 1000))
	w.commit("an unsigned image", till("2"))
	refused("has no signature by one of the hub's keys", "try: cosign sign")
	if out, _, _ := h.try("kubectl", "auth", "can-i", "-n", "atoll-fleet", "delete", "secrets", "--as", "ann"); strings.TrimSpace(out) != "no" {
		t.Errorf("may a user who pushes delete the keys? %q", out)
	}
}
