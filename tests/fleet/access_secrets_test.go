package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const leakedPassword = "correct-horse-4711"

func unencryptedTill(password string) map[string]string {
	return map[string]string{"shop/till.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: default}\nstringData: {password: " + password + "}\n"}
}

func (w *worktree) head() string { return strings.TrimSpace(w.git("rev-parse", "HEAD")) }

func (w *worktree) refuses(want string, args ...string) {
	w.h.t.Helper()
	if out, err := w.try(append([]string{"push", "hub"}, args...)...); err == nil || !strings.Contains(out, want) || strings.Contains(out, leakedPassword) {
		w.h.t.Errorf("git push %s is not refused with %q: %v\n%s", args, want, err, out)
	}
}

// served returns every object that a clone of the fleet's repository gets.
func (w *worktree) served() string {
	w.h.t.Helper()
	dir := w.h.t.TempDir()
	w.git("clone", "-q", "--mirror", strings.TrimSpace(w.git("remote", "get-url", "hub")), dir)
	return w.git("-C", dir, "cat-file", "--batch-all-objects", "--batch")
}

func TestRefusedSecretsAreNotStored(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	t.Setenv("SSL_CERT_FILE", h.caFile()) // the hub also plays the Git host
	h.start()
	w := newWorktree(h, "ann")
	w.commit("first", first())
	w.push()
	base := w.head()
	token := "glpat-" + strings.Repeat("z", 20)

	t.Log("a later commit does not hide a secret, on any ref")
	w.commit("a secret", unencryptedTill(leakedPassword))
	leak := w.head()
	w.refuses("git commit --amend", "main")
	w.refuses("git commit --amend", "main:refs/heads/topic")
	w.git("tag", "-a", "-m", "v1", "v1")
	w.refuses("shop/till.yaml:4", "v1")
	h.atoll("fleet", "secret", "encrypt", filepath.Join(w.dir, "shop", "till.yaml"))
	w.commit("encrypt it", nil)
	w.refuses("git rebase -i "+leak[:12]+"^", "main")
	w.refuses(leak[:12], "-o", "plan", "main")
	w.git("reset", "-q", "--soft", base)
	w.commit("an encrypted secret", nil)
	w.push()
	base = w.head()

	t.Log("nor in any other form")
	for name, files := range map[string]map[string]string{
		"shop/job.yaml:4": {"shop/job.yaml": "kind: Pod\nspec:\n  containers:\n  - env: [{name: DB_PASSWORD, value: " + leakedPassword + "}]\n"},
		"db/db.env":       {"db/kustomization.yaml": "secretGenerator: [{name: db, envs: [db.env]}]\n", "db/db.env": "PIN=" + leakedPassword},
		"db/values.yaml":  {"db/app.yaml": "", "db/values.yaml": "auth: {password: " + leakedPassword + "}\n"},
		"db/prod.yaml":    {"db/app.yaml": "valuesFiles: [prod.yaml]\n", "db/Chart.yaml": "", "db/prod.yaml": "password: " + leakedPassword},
		"sites/a.yaml":    {"sites/a.yaml": "site: a\nvariables: {apiKey: " + leakedPassword + "}\n"},
		"notes.txt":       {"notes.txt": token},
	} {
		w.commit("a secret", files)
		w.git("revert", "--no-edit", "HEAD")
		w.refuses(name, "main")
		w.git("reset", "-q", "--hard", base)
	}
	for name, files := range map[string]map[string]string{
		"notes.txt:1":       {"notes.txt": "# " + token},
		"pay/secret.yaml:4": {"pay/secret.yaml": unencryptedTill(leakedPassword)["shop/till.yaml"]}, // of no app
		"db.yaml.orig:4":    {"shop/db.yaml.orig": unencryptedTill(leakedPassword)["shop/till.yaml"]},
		"shop/.env:2":       {"shop/.env": "TOKEN_TTL=60\r\nDB_PASSWORD=" + leakedPassword + "\r\n"},
		"vendor/README.md":  {"vendor/Chart.yaml": "name: db\n", "vendor/README.md": token},
	} {
		w.commit("a secret that no app reads", files)
		w.refuses(name, "main")
		w.git("reset", "-q", "--hard", base)
	}
	if all := w.served(); strings.Contains(all, leakedPassword) || strings.Contains(all, token) || !strings.Contains(all, "ENC[") {
		t.Error("a clone has a secret, or lacks the encrypted one")
	}

	t.Log("what an app allows passes, and what the hub has is not refused again")
	w.commit("an example", map[string]string{"notes.txt": "# " + token + "\n"})
	w.commit("allow it", map[string]string{"shop/app.yaml": app + "allow: {clearText: [/notes.txt]}\n"})
	w.push()
	w.commit("no longer allowed", map[string]string{"shop/app.yaml": app})
	w.git("mv", "notes.txt", "moved.txt")
	w.commit("move and edit it", map[string]string{"moved.txt": "# " + token + "\nmore\n"})
	if out := w.git("push", "hub", "main", "main:refs/heads/copy"); !strings.Contains(out, "the hub refuses a commit that adds one") {
		t.Errorf("no warning of the old token:\n%s", out)
	}

	t.Log("a Source's URL holds no secret")
	for _, url := range []string{"https://ann:" + leakedPassword + "@" + h.address + "/git/upstream", h.url() + "/git/upstream?private_token=" + leakedPassword} {
		_, errs, err := h.try("kubectl", "patch", "source", "fleet", "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"type":"Git","url":%q}}`, url))
		if err == nil || !strings.Contains(errs, "spec.secretRef") || strings.Contains(errs, leakedPassword) {
			t.Errorf("%s: %v\n%s", url, err, errs)
		}
	}
	pullsPastASecret(t, w)
	logs, err := filepath.Glob(filepath.Join(h.dir, "*.log"))
	noError(t, err)
	for _, log := range append(logs, h.log.Name()) {
		if strings.Contains(readText(t, log), leakedPassword) {
			t.Errorf("%s has the secret", log)
		}
	}
}

// pullsPastASecret requires signatures, with which the hub must still know that the head descends from the last one.
func pullsPastASecret(t *testing.T, w *worktree) {
	t.Log("of a pulled source, a clean head is released without the commit that has the secret")
	h, key := w.h, newSSHKey(t)
	for name, value := range map[string]string{"gpg.format": "ssh", "user.signingkey": key, "commit.gpgsign": "true"} {
		w.git("config", name, value)
	}
	h.kubectl("create", "-f", write(t, `{apiVersion: fleet.atoll.dev/v1alpha1, kind: Source, metadata: {name: upstream}, spec: {type: Hosted}}`))
	address := strings.TrimSpace(w.git("remote", "get-url", "hub"))
	upstream := strings.TrimSuffix(address, "/fleet") + "/upstream"
	w.commit("a secret", unencryptedTill(leakedPassword))
	leak := w.head()
	noError(t, os.Remove(filepath.Join(w.dir, "shop", "till.yaml")))
	w.commit("remove it", map[string]string{"shop/settings.yaml": settings("2")})
	eventually(t, time.Minute, "a repository of its own", func() error {
		_, err := w.try("push", upstream, "main")
		return err
	})
	credentials, _, _ := strings.Cut(strings.TrimPrefix(address, "https://"), "@")
	user, token, _ := strings.Cut(credentials, ":")
	h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "upstream", "--from-literal", "username="+user, "--from-literal", "password="+token)
	h.atoll("fleet", "source", "verify", "fleet", "--keys", write(t, "ann@example.com "+readText(t, key+".pub")))
	h.kubectl("patch", "source", "fleet", "--type", "merge", "-p",
		fmt.Sprintf(`{"spec":{"type":"Git","url":"%s/git/upstream","interval":"10s","secretRef":"upstream"}}`, h.url()))
	for _, next := range []string{"3", "4"} {
		eventually(t, time.Minute, "the release of the head", func() error {
			if status := h.kubectl("get", "source", "fleet", "-o", "jsonpath={.status}"); !strings.Contains(status, `"commit":"`+w.head()+`","fetchedAt"`) {
				return fmt.Errorf("the status is %s", status)
			}
			return nil
		})
		if list := h.atoll("fleet", "source", "list"); !strings.Contains(list, "commit "+leak[:12]+" is withheld: shop/till.yaml:4") {
			t.Errorf("the commit is not named:\n%s", list)
		}
		if out, err := w.try("-C", t.TempDir(), "clone", "-q", address, "."); err != nil || strings.Contains(w.served(), leakedPassword) {
			t.Errorf("a clone fails, or has the secret: %v\n%s", err, out)
		}
		w.commit("next", map[string]string{"shop/settings.yaml": settings(next)})
		w.git("push", upstream, "main")
	}
}
