package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func hubKubeconfig(t *testing.T, url string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "hub.yaml")
	text := "current-context: h\ncontexts: [{name: h, context: {cluster: h}}]\nclusters: [{name: h, cluster: {server: '" + url + "'}}]\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestKubectl(t *testing.T) {
	t.Setenv("ATOLL_FLEET_KUBECONFIG", hubKubeconfig(t, "https://127.0.0.1:1"))
	bin, temporary := t.TempDir(), t.TempDir()
	script := "#!/bin/sh\necho \"[$*]\"\ncat \"$KUBECONFIG\"\nexit 7\n"
	if err := os.WriteFile(filepath.Join(bin, "kubectl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", temporary)
	for _, row := range []struct {
		line string
		code int
		want string
	}{
		{"--site a get pods", 7, "server: https://127.0.0.1:1/sites/a/k8s"},
		{"get pods -l x -l y --site=a -owide", 7, "[get pods -l x -l y -owide]"},
		{"--site a exec pos -- till --site b", 7, "[exec pos -- till --site b]"},
		{"--site a -- get pods", 7, "[get pods]"},
		{"get pods", 2, "--site"},
		{"get pods --site", 2, "needs a value"},
		{"--site a/n1 get pods", 2, "name one site"},
		{"--site a --site b get pods", 2, "repeated"},
		{"--help", 0, "through the hub"},
	} {
		if code, out, errs := call(t, strings.Fields("fleet kubectl "+row.line)...); code != row.code || !strings.Contains(out+errs, row.want) {
			t.Errorf("%s: exit code %d, want %d and %q\n%s%s", row.line, code, row.code, row.want, out, errs)
		}
	}
	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("temporary files: %v, %v", left, err)
	}
}
