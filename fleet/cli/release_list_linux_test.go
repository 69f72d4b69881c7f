package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/checktest"
)

func hubWithReleases(t *testing.T, count int) (kubeconfig string) {
	t.Helper()
	const version = `"apiVersion":"fleet.atoll.dev/v1alpha1"`
	var items []string
	for n := 1; n <= count; n++ {
		items = append(items,
			fmt.Sprintf(`{%s,"kind":"Release","metadata":{"name":"r-%06d"},"spec":{"number":%d}}`, version, n, n))
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /apis/fleet.atoll.dev/v1alpha1/releases", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{%s,"kind":"ReleaseList","items":[%s]}`, version, strings.Join(items, ","))
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	kubeconfig = filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Sprintf("current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\n"+
		"clusters: [{name: a, cluster: {server: %q}}]\n", server.URL)
	checktest.NoError(t, os.WriteFile(kubeconfig, []byte(text), 0o600))
	return kubeconfig
}

func TestReleaseListGivesScriptsAllReleases(t *testing.T) {
	kubeconfig := hubWithReleases(t, 60)
	for flags, want := range map[string]int{"": 60, "-o wide": 60, "-o name": 60, "--limit 7": 7} {
		code, out, errs := call(t, append(strings.Fields("fleet release list "+flags), "--kubeconfig", kubeconfig)...)
		if got := strings.Count(out, "r-0000"); code != 0 || got != want {
			t.Errorf("with %q: %d releases, want %d; exit code %d: %s", flags, got, want, code, errs)
		}
	}
}

func TestReleaseListIsShortOnATerminal(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	checktest.NoError(t, err)
	defer func() { _ = terminal.Close() }()
	var errs strings.Builder
	args := []string{"atoll", "fleet", "release", "list", "--kubeconfig", hubWithReleases(t, 60)}
	code := cli.Main(t.Context(), cli.Streams{In: strings.NewReader(""), Out: terminal, Err: &errs}, args)
	if code != 0 || !strings.Contains(errs.String(), "There are older releases: add --before r-000011") {
		t.Errorf("exit code %d: %s", code, &errs)
	}
}
