package cli_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// rolloutHub answers as a hub with some rollouts, by name and state, and keeps what is patched.
func rolloutHub(t *testing.T, states map[string]string) (kubeconfig string, patches *[]string) {
	t.Helper()
	const kind = `"apiVersion":"fleet.atoll.dev/v1alpha1","kind":"Rollout"`
	object := func(name string) string {
		return fmt.Sprintf(`{%s,"metadata":{"name":%q,"labels":{"fleet.atoll.dev/release":%q}},"spec":{"release":%q,"hold":%t},"status":{"state":%q,"previous":"r-000001","waves":[{},{}]}}`,
			kind, name, name, name, states[name] == "Held", states[name])
	}
	patches = &[]string{}
	mux := http.NewServeMux()
	const path = "/apis/fleet.atoll.dev/v1alpha1/rollouts"
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
		var items []string
		for name := range states {
			items = append(items, object(name))
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"fleet.atoll.dev/v1alpha1","kind":"RolloutList","metadata":{},"items":[%s]}`, strings.Join(items, ","))
	})
	mux.HandleFunc(path+"/{name}", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPatch {
			body, _ := io.ReadAll(r.Body)
			*patches = append(*patches, string(body))
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, object(r.PathValue("name")))
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	kubeconfig = filepath.Join(t.TempDir(), "kubeconfig")
	text := `{"apiVersion":"v1","kind":"Config","current-context":"a","contexts":[{"name":"a","context":{"cluster":"a","user":""}}],"clusters":[{"name":"a","cluster":{"server":"` + server.URL + `"}}]}`
	if err := os.WriteFile(kubeconfig, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return kubeconfig, patches
}

// Nobody steers a rollout without saying why, and nobody one that is over.
func TestSteerRollout(t *testing.T) {
	for _, row := range []struct {
		verb, name, state, reason string
		code                      int
		want                      string // of what is patched, or of what is said
	}{
		{"hold", "r-000003", "Running", "", 2, "--reason"},
		{"resume", "r-000003", "Held", "", 2, "--reason"},
		{"promote", "r-000003", "Running", " ", 2, "--reason"},
		{"undo", "r-000003", "Running", "", 2, "--reason"},
		{"hold", "r-000003", "Running", "tills restart", 0, `{"spec":{"hold":true,"reason":"tills restart"}}`},
		{"resume", "r-000003", "Undone", "it was the printer", 0, `{"spec":{"hold":false,"reason":"it was the printer","undo":""}}`},
		{"promote", "r-000003", "Waiting", "nobody is there", 0, `{"spec":{"promote":1,"reason":"nobody is there"}}`},
		{"undo", "r-000003", "Done", "prices", 0, `{"spec":{"reason":"prices","undo":"r-000001"}}`},
		{"undo", "r-000002", "Done", "prices", 1, "r-000002 is superseded by a newer release"},
	} {
		t.Run(row.verb+" "+row.state+" "+row.reason, func(t *testing.T) {
			kubeconfig, patches := rolloutHub(t, map[string]string{"r-000002": "Done", "r-000003": row.state})
			args := []string{"fleet", "rollout", row.verb, row.name, "--kubeconfig", kubeconfig}
			if row.reason != "" {
				args = append(args, "-m", row.reason)
			}
			code, out, errs := call(t, args...)
			got := errs
			if row.code == 0 {
				got = strings.Join(*patches, "")
				if !json.Valid([]byte(got)) {
					t.Errorf("patched: %q", got)
				}
			} else if len(*patches) > 0 {
				t.Errorf("patched: %v", *patches)
			}
			if code != row.code || !strings.Contains(got, row.want) {
				t.Errorf("code %d: %s\n%s%s", code, got, out, errs)
			}
		})
	}
}

// A command says when its effect is not what its name suggests.
func TestSteeringOfStoppedRollouts(t *testing.T) {
	for _, row := range []struct{ command, said, patch string }{
		{"promote r-000003", "it stays Held; once it is resumed, wave 1 passes", `"promote":1`},
		{"undo --to r-000002 --yes --generation 4 r-000003", "roll back to r-000002", `{"generation":4,"annotations":{"fleet.atoll.dev/undo-anyway":"r-000002"}}`},
	} {
		kubeconfig, patches := rolloutHub(t, map[string]string{"r-000002": "Held", "r-000003": "Held"})
		code, out, errs := call(t, strings.Fields("fleet rollout "+row.command+" -m why --kubeconfig "+kubeconfig)...)
		if code != 0 || !strings.Contains(out+errs, row.said) || !strings.Contains(strings.Join(*patches, ""), row.patch) {
			t.Errorf("%s: code %d, patches %v\n%s%s", row.command, code, *patches, out, errs)
		}
	}
}
