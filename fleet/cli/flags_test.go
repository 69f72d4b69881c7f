package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// callHub runs a command against a hub that gives every request the same answer. It returns the requests, one a line,
// followed by the command's output.
func callHub(t *testing.T, answer, line string) string {
	t.Helper()
	var mu sync.Mutex
	var requests strings.Builder
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a short body fails the comparison
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(&requests, "%s %s %s\n", r.Method, r.URL, body)
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, answer)
	}))
	kubeconfig := writeTemp(t, "kubeconfig", "{current-context: h, contexts: [{name: h, context: {cluster: h}}], "+
		"clusters: [{name: h, cluster: {server: '"+hub.URL+"'}}]}")
	_, out, errs := call(t, strings.Fields("fleet "+line+" --kubeconfig "+kubeconfig)...)
	hub.Close()
	return requests.String() + out + errs
}

func writeTemp(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	checktest.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// Each row runs twice: only the run with the flag may show the effect.
func TestFlagsOfHubCommandsHaveAnEffect(t *testing.T) {
	const (
		site    = `{"apiVersion": "inventory.atoll.dev/v1alpha1", "kind": "Site", "status": {"allowed": true}}`
		update  = `{"apiVersion": "fleet.atoll.dev/v1alpha1", "kind": "HostUpdate"}`
		rollout = `{"apiVersion": "fleet.atoll.dev/v1alpha1", "kind": "Rollout", "metadata": {"name": "r-000001"}}`
		noWait  = "--timeout alone does not make the command wait"
		problem = `{"site": "a"}, `
	)
	alerts := `{"alerts": [{"count": 6, "problems": [` + strings.Repeat(problem, 5) + `{"site": "sixth"}]}]}`
	inThreeYears := time.Now().UTC().Add(3 * 8760 * time.Hour).Format(`"2006-`)
	for _, row := range []struct{ command, flag, answer, want string }{
		{"alerts", "--severity critical", "{}", "severity=critical"},
		{"alerts", "--all", alerts, "sixth"},
		{"availability", "--since 7d", "{}", "since=7d"},
		{"availability", "--until 2026-12-01", "{}", "until=2026-12-01"},
		{"availability", "--sites region=south", "{}", "selector=region%3Dsouth"},
		{"availability", "--site a", "{}", "site=a"},
		{"site history a", "--since 12h", "{}", "since=12h"},
		{"site add a", "--expires 26280h", site, inThreeYears},
		{"site add a", "--vip 192.168.1.9", site, "192.168.1.9"},
		{"site diagnose a --to -", "--no-pod-logs", "{}", "podLogs=false"},
		{"site rekey a --reason theft --dry-run", "--keep-ingress-ca", "{}", `"keepIngressCA":true`},
		{"site rekey a --reason theft --yes", "--dry-run", "{}", `"dryRun":true`},
		{"site restore a --timeout 1ms", "--cancel", "{}", "DELETE /v1/"},
		{"site failover a --to b --dry-run", "--host till.example=till-a.example", "{}", `"till.example":"till-a.example"`},
		{"site failover a --to b --dry-run", "--last-backup", "{}", `"lastBackup":true`},
		{"site failback a --dry-run", "--servers 5", "{}", "add --new-nodes"},
		{"site backups delete a --yes", "--repository 0123abcd", "{}", "0123abcd"},
		{"token create --site a", "--note spare", site, `"note":"spare"`},
		{"user create ops", "--note laptop", site, `"note":"laptop"`},
		{"kubeconfig --site a", "--namespace tills", "{}", "namespace: tills"},
		{"rollout override r-000001 --reason outage", "--end", rollout, `"override":false`},
		{"status", "--timeout 1m", "{}", noWait},
		{"rollout show r-000001", "--timeout 1m", "{}", noWait},
		{"run show a", "--timeout 1m", "{}", noWait},
		{"host show a", "--timeout 1m", update, noWait},
		{"site rekey a --reason theft --yes", "--timeout 1m", "{}", noWait},
	} {
		t.Run(row.command+" "+row.flag, func(t *testing.T) {
			if got := callHub(t, row.answer, row.command+" "+row.flag); !strings.Contains(got, row.want) {
				t.Errorf("%q is not in\n%s", row.want, got)
			}
			if got := callHub(t, row.answer, row.command); strings.Contains(got, row.want) {
				t.Errorf("without the flag, %q is in\n%s", row.want, got)
			}
		})
	}
}

func newRecipient() string {
	return checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey()))).Recipient()
}

func TestFlagsOfSecretEncryptHaveAnEffect(t *testing.T) {
	ownKey, file := newRecipient(), writeTemp(t, "values.yaml", "password: kX9vT2mQ\nregion: south\n")
	said := callHub(t, `{"recipient": "`+newRecipient()+`"}`, "secret encrypt "+file+" --encrypted-regex ^password$ --recipient "+ownKey)
	got := string(checktest.Must(os.ReadFile(file)))
	for _, want := range []string{"password: ENC[", "region: south", ownKey} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s%s", want, got, said)
		}
	}
}

func TestFlagsOfAppImportHaveAnEffect(t *testing.T) {
	hubKey, ownKey := newRecipient(), newRecipient()
	t.Setenv("REGION", "from-shell")
	project := writeTemp(t, "compose.yaml",
		"services: {a: {image: a:1, restart: always, environment: {REGION: '${REGION:-south}', PASSWORD: kX9vT2mQ}}}")
	imported := func(flags string) string {
		root := t.TempDir()
		dir := filepath.Join(root, "apps", "shop")
		call(t, "fleet", "init", root)
		code, out, errs := call(t, strings.Fields("fleet app import "+project+" --name shop --dir "+dir+" --hub-recipient "+hubKey+" "+flags)...)
		if code != 0 {
			t.Fatalf("%s: exit code %d\n%s%s", flags, code, out, errs)
		}
		var all strings.Builder
		for _, file := range checktest.Must(filepath.Glob(filepath.Join(dir, "*.yaml"))) {
			all.Write(checktest.Must(os.ReadFile(file)))
		}
		return all.String()
	}
	without := imported("")
	for flags, want := range map[string]string{
		"--env REGION": "from-shell",
		"--env-file " + writeTemp(t, "env", "REGION=from-file"): "from-file",
		"--secret REGION":       "REGION: ENC[",
		"--recipient " + ownKey: ownKey,
		"--task a":              "kind: Job",
	} {
		if got := imported(flags); !strings.Contains(got, want) || strings.Contains(without, want) {
			t.Errorf("%s does not make the difference %q:\n%s", flags, want, got)
		}
	}
}

// The rows are consecutive imports into one repository.
func TestFlagsOfSiteImportHaveAnEffect(t *testing.T) {
	root := t.TempDir()
	call(t, "fleet", "init", root)
	app := filepath.Join(root, "apps", "sign")
	checktest.NoError(t, os.MkdirAll(app, 0o755))
	checktest.NoError(t, os.WriteFile(filepath.Join(app, "app.yaml"), []byte("variables: {town: {type: string, default: x}}\n"), 0o600))
	for _, row := range []struct {
		csv, flags string
		code       int
		want       string
	}{
		{"site,variable:town\na,Plze\xf2\n", "--dry-run", 1, "--encoding"},
		{"site,variable:town\na,Plze\xf2\n", "--dry-run --encoding windows-1250", 0, "Plzeň"},
		{"site,label:region\na,south\nb,south\n", "", 0, "2 added"},
		{"site,label:region\na,south\n", "", 1, "add --prune"},
		{"site,label:region\na,south\n", "--prune", 0, "1 removed"},
	} {
		code, out, errs := call(t, strings.Fields("fleet site import -f "+writeTemp(t, "sites.csv", row.csv)+" "+row.flags+" "+root)...)
		if code != row.code || !strings.Contains(out+errs, row.want) {
			t.Errorf("%s: exit code %d, want %d and %q\n%s%s", row.flags, code, row.code, row.want, out, errs)
		}
	}
}
