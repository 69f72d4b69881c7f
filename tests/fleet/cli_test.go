package fleet_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// newest is the release that the source has.
func newest(h *hubProcess) string {
	h.t.Helper()
	return h.kubectl("get", "source", "fleet", "-o", "jsonpath={.status.release}")
}

func listsApps(t *testing.T, h *hubProcess, release string) {
	for _, row := range []struct {
		command, line string
		times         int
	}{
		{"fleet app list", `shop +Raw +` + release + ` +1 +20 +20 +0`, 1},
		{"fleet app show shop", `sim-\d+ +healthy .*`, 20},
		{"fleet app show --state failed shop", `sim-.*`, 0},
		{"fleet app show -o yaml shop", ` +state: healthy`, 20},
		{"fleet release list", release + ` .* first .*`, 1},
		{"fleet release list -o yaml", ` +pushedBy: ann`, 1},
		{"kubectl get appreports -l region=south --chunk-size 7 -o wide", `sim-\d+ +shop +healthy .*`, 20},
		{"kubectl get appreports -l region=north", `sim-.*`, 0},
		{"kubectl get appreport sim-00003 -o yaml", ` +state: healthy`, 1},
		{"kubectl explain appreport.apps", ` +Name of the app.`, 1},
	} {
		out, err := h.ask(strings.Fields(row.command)...)
		if got := len(regexp.MustCompile("(?m)^"+row.line+"$").FindAllString(out, -1)); err != nil || got != row.times {
			t.Errorf("%s: %d lines are %q, not %d; %v\n%s", row.command, got, row.line, row.times, err, out)
		}
	}
}

func tokenExpires(t *testing.T, h *hubProcess) {
	h.atoll("fleet", "token", "create", "--group", "brief", "--uses", "500", "--expires", "2h")
	out := h.atoll("fleet", "token", "list")
	found := regexp.MustCompile(`group=brief +0/500 +(\S+)`).FindStringSubmatch(out)
	if found == nil {
		t.Fatal(out)
	}
	if end, err := time.Parse(time.RFC3339, found[1]); err != nil || time.Until(end) < 110*time.Minute || time.Until(end) > 3*time.Hour {
		t.Errorf("it expires %s, %v", found[1], err)
	}
}

func showsDiffs(t *testing.T, h *hubProcess, w *worktree) {
	out := h.atoll("fleet", "diff", newest(h))
	for _, want := range []string{"--- a/shop/base/ConfigMap.default.settings", "-  version: \"1\"", "+  version: \"2\"", "store: ${store}"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	path := filepath.Join(w.dir, "shop", "settings.yaml")
	was, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if out := h.atoll("fleet", "diff", w.dir); out != "" {
		t.Errorf("an unchanged working copy differs:\n%s", out)
	}
	if err := os.WriteFile(path, []byte(settings("3")), 0o600); err != nil {
		t.Fatal(err)
	}
	// With the site's own value in place of the variable.
	if out := h.atoll("fleet", "diff", "--site", "store-0421", "--app", "shop", w.dir); !strings.Contains(out, "+  version: \"3\"") || !strings.Contains(out, "0421") {
		t.Errorf("for a site:\n%s", out)
	}
	var changes []struct{ App, Object, What string }
	if err := json.Unmarshal([]byte(h.atoll("fleet", "diff", "-o", "json", w.dir)), &changes); err != nil || len(changes) != 1 || changes[0].What != "changed" {
		t.Errorf("as JSON: %+v, %v", changes, err)
	}
	if err := os.WriteFile(path, was, 0o600); err != nil {
		t.Fatal(err)
	}
	if out := h.atoll("fleet", "release", "show", newest(h)); !strings.Contains(out, "shop") || !strings.Contains(out, "second") {
		t.Errorf("release show:\n%s", out)
	}
}

func encryptsSecrets(t *testing.T, h *hubProcess, w *worktree) {
	const hidden = "correct-horse-battery-4711"
	if out := h.atoll("fleet", "secret", "recipient"); !strings.HasPrefix(out, "age1") {
		t.Errorf("recipient: %s", out)
	}
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: default}\nstringData: {password: " + hidden + "}\n"
	w.commit("a secret in clear text", map[string]string{"shop/till.yaml": manifest})
	if out, err := w.try("push", "hub", "main"); err == nil || !strings.Contains(out, "shop/till.yaml:4") || !strings.Contains(out, "clear text") {
		t.Errorf("pushed in clear text: %v\n%s", err, out)
	}
	w.git("reset", "-q", "--soft", "HEAD~1")
	path := filepath.Join(w.dir, "shop", "till.yaml")
	h.atoll("fleet", "secret", "encrypt", path)
	text, err := os.ReadFile(path)
	if err != nil || strings.Contains(string(text), hidden) || !strings.Contains(string(text), "ENC[AES256_GCM") {
		t.Fatalf("encrypted: %s, %v", text, err)
	}
	w.commit("a secret", nil)
	awaitActive(h, w.push(), 20)
	log, err := os.ReadFile(h.log.Name())
	if err != nil || strings.Contains(string(log), hidden) {
		t.Errorf("the log of the hub has the secret, or none: %v", err)
	}
	w.commit("no secret", nilFile("shop/till.yaml"))
	awaitActive(h, w.push(), 20)
}

// nilFile empties a manifest.
func nilFile(name string) map[string]string { return map[string]string{name: "# nothing\n"} }
