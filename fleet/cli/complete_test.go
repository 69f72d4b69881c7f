package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestCompletionOfSiteNames(t *testing.T) {
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"apiVersion": "inventory.atoll.dev/v1", "kind": "SiteList",
			"items": [{"metadata": {"name": "store-1"}}, {"metadata": {"name": "$HOME"}}]}`)
	}))
	defer hub.Close()
	t.Setenv("ATOLL_FLEET_KUBECONFIG", hubKubeconfig(t, hub.URL))
	for line, want := range map[string]string{
		"site show":                      "store-1\n",
		"ssh --reason x":                 "store-1\n",
		"host update --yes --site":       "store-1\n",
		"run --site =":                   "store-1\n",
		"kubectl --site":                 "store-1\n",
		"site show -o":                   "table\njson\nyaml\n",
		"site add":                       "",
		"site show store-1":              "",
		"site show --kubeconfig":         "",
		"site show --kubeconfig missing": "",
	} {
		code, out, errs := call(t, append(strings.Fields("fleet "+line), "", "--generate-bash-completion")...)
		if code != 0 || out != want || errs != "" {
			t.Errorf("%s: exit code %d, %q, want %q\n%s", line, code, out, want, errs)
		}
	}
}
