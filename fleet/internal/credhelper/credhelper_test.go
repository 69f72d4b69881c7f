package credhelper_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/fleet/internal/credhelper"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestLogin(t *testing.T) {
	const registry = "registry.example"
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, row := range map[string]struct {
		script, problem string
		want            auth.Credential
	}{
		"password": {script: `read -r host; printf '{"Username":"%s","Secret":"%s"}' "$1" "$host"`, want: auth.Credential{Username: "get", Password: registry}},
		"token":    {script: `echo '{"Username":"<token>","Secret":"s"}'`, want: auth.Credential{RefreshToken: "s"}},
		"fails":    {script: "echo T0PSECRET; echo T0PSECRET >&2; exit 3", problem: "exit status 3; to see why"},
		"bare":     {script: "echo T0PSECRET", problem: "not JSON"},
		"absent":   {problem: "install docker-credential-absent"},
	} {
		if row.script != "" {
			if err := os.WriteFile(filepath.Join(dir, "docker-credential-"+name), []byte("#!/bin/sh\n"+row.script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		login := credhelper.Login(name, registry)
		got, err := login(t.Context(), registry)
		if text := fmt.Sprint(err, "; ", remedy.Of(err)); got != row.want || !strings.Contains(text, row.problem) || strings.Contains(text, "T0PSECRET") {
			t.Errorf("%s: %v, %s", name, got, text)
		}
		if got, err := login(t.Context(), "cdn.example"); got != auth.EmptyCredential || err != nil {
			t.Errorf("%s: another host gets %v, %v", name, got, err)
		}
	}
}

func TestCheckName(t *testing.T) {
	for name, valid := range map[string]bool{"ecr-login": true, "/usr/bin/helper": false, "gcr get": false, "docker-credential-gcr": false} {
		if err := credhelper.CheckName(name); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}
