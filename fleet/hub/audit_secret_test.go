package hub_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnInvalidPatchLogsNoSecretValue(t *testing.T) {
	const secrets, value = "/api/v1/namespaces/default/secrets", "b3Blbi1zZXNhbWUh"
	admin(t, http.MethodPost, secrets, map[string]any{
		"metadata": map[string]string{"name": "patched"}, "data": map[string]string{"password": value},
	}, nil)
	defer admin(t, http.MethodDelete, secrets+"/patched", nil, nil)

	patch := strings.NewReader(`{"data":{"user":"not base64"}}`)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, shared.url+secrets+"/patched", patch)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/merge-patch+json")
	answer, err := shared.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	body := bodyOf(t, answer)
	if !strings.Contains(body, value) {
		t.Fatalf("the error does not quote the value, so the log cannot leak it: %s", body)
	}
	var log []byte
	eventually(t, "the audit log", func() string {
		log, _ = os.ReadFile(filepath.Join(shared.dir, "audit.log"))
		if !strings.Contains(string(log), answer.Header.Get("Audit-Id")) {
			return "the log lacks the patch"
		}
		return ""
	})
	if strings.Contains(string(log), value) {
		t.Error("the audit log has the Secret's value")
	}
}
