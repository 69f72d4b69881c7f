package collect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status/diagnose/redact"
)

func put(t *testing.T, file, text string) string {
	t.Helper()
	checktest.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)))
	return file
}

func TestPodLogsKeepTheLimit(t *testing.T) {
	const limit = 200 << 10
	dir := t.TempDir()
	for i := range 40 {
		put(t, filepath.Join(dir, fmt.Sprintf("shop_pos-%d_uid/app/0.log", i)), strings.Repeat("login password=a\n", 5000)+"last\n")
	}
	checktest.NoError(t, os.Symlink(put(t, filepath.Join(dir, "key"), "a key\n"), filepath.Join(dir, "shop_pos-0_uid/app/1.log")))
	b := &builder{redactor: new(redact.Redactor), room: limit}
	b.addPodLogs(t.Context(), dir)
	size := 0
	for _, f := range b.files {
		size += len(f.Data)
		if text := string(f.Data); !strings.HasPrefix(text, "login password=[redacted]\n") || !strings.HasSuffix(text, "last\n") {
			t.Errorf("%s is not the end of a log in whole lines: %.40q", f.Path, text)
		}
	}
	if want := fmt.Sprintf("%d older pod logs", 40-len(b.files)); size > limit || size < limit/2 || !strings.Contains(fmt.Sprint(b.omitted), want) {
		t.Errorf("%d bytes in %d files; omitted: %v", size, len(b.files), b.omitted)
	}
}

func TestLearnSecrets(t *testing.T) {
	answers := map[string]string{
		"/api/v1/nodes": `{"items":[]}`,
		"/api/v1/pods": `{"items":[{"metadata":{"namespace":"shop"},"spec":{"nodeName":"n1",
			"volumes":[{"secret":{"secretName":"till"}},{"secret":{"secretName":"optional"}}],
			"containers":[{"args":["--password","planted-argument"],"env":[{"name":"STRIPE_KEY","value":"planted-variable"}]}]}}]}`,
		"/api/v1/secrets":                      `{"items":[{"data":{"a":"cGxhbnRlZC1zZWNyZXQ="}}]}`,
		"/api/v1/namespaces/shop/secrets/till": `{"data":{"a":"cGxhbnRlZC1zZWNyZXQ="}}`,
	}
	for _, role := range []config.Role{config.Server, config.Agent} {
		var secretsErr error
		n := Node{
			Config: config.Config{
				Role: role, NodeName: "n1", Token: config.NewSecret("planted-token"),
				DatastoreEndpoint: config.NewSecret("postgres://u:planted-database@db/k"),
			},
			Environ:     []string{"HTTPS_PROXY=http://u:planted-proxy@proxy:3128", "PWD=/var/lib/atoll"},
			SecretFiles: []string{"", put(t, filepath.Join(t.TempDir(), "token"), "planted-file\n")},
			ConfigFiles: []string{put(t, filepath.Join(t.TempDir(), "aws"), "aws_secret_access_key = planted-bucket\n")},
			API: func(_ context.Context, path, _ string) ([]byte, error) {
				path, _, _ = strings.Cut(path, "?")
				if strings.Contains(path, "/secrets") && secretsErr != nil {
					return nil, secretsErr
				} else if answers[path] == "" {
					return nil, ErrNotFound
				}
				return []byte(answers[path]), nil
			},
		}
		r, err := learnSecrets(t.Context(), n, readCluster(t.Context(), n))
		got := r.Text("/var/lib/atoll planted-token planted-database planted-proxy planted-file planted-bucket planted-argument " +
			"planted-variable planted-secret")
		if want := "/var/lib/atoll" + strings.Repeat(" "+redact.Marker, 8); err != nil || got != want {
			t.Errorf("%s: %s, %v", role, got, err)
		}
		secretsErr = errors.New("forbidden")
		if _, err := learnSecrets(t.Context(), n, readCluster(t.Context(), n)); err == nil {
			t.Errorf("%s: Secrets that cannot be read go unnoticed", role)
		}
	}
}
