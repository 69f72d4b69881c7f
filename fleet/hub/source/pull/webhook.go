package pull

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
)

// maxWebhook is what GitHub sends at most.
const maxWebhook = 26 << 20

// ErrSignature means that a webhook was not signed with the source's secret.
var ErrSignature = errors.New("not signed with the secret of the source")

// Handler takes webhooks of GitHub, GitLab, Gitea and Forgejo at any path whose last element is the name of a source.
func (p *Puller) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			w.Header().Set("Allow", "POST")
			problem(w, http.StatusMethodNotAllowed, "webhooks are posted", "choose POST at the sender")
			return
		}
		name := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
		// A source that is not there, or takes no webhooks, is not told apart from a wrong signature.
		secret := p.secret(name)
		if err := Verify(r.Header, http.MaxBytesReader(w, r.Body, maxWebhook), secret); err != nil {
			problem(w, http.StatusForbidden, "webhook for source: "+err.Error(), "enter the same secret at the sender and in the secret that webhookSecretRef of the Source names")
			return
		}
		p.Kick(r.Context(), name)
		w.WriteHeader(http.StatusAccepted)
	})
}

// Verify checks the signature of a webhook's body. Errors: ErrSignature, or what reading the body gave.
func Verify(header http.Header, body io.Reader, secret string) error {
	sum := hmac.New(sha256.New, []byte(secret))
	if _, err := io.Copy(sum, body); err != nil {
		return err
	}
	if secret == "" {
		return ErrSignature
	}
	if token := header.Get("X-Gitlab-Token"); token != "" {
		a, b := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(secret)) // equal lengths, so that the time tells nothing
		if subtle.ConstantTimeCompare(a[:], b[:]) == 1 {
			return nil
		}
		return ErrSignature
	}
	for _, name := range []string{"X-Hub-Signature-256", "X-Gitea-Signature", "X-Forgejo-Signature"} {
		value := strings.TrimPrefix(header.Get(name), "sha256=")
		if given, err := hex.DecodeString(value); value != "" && err == nil && hmac.Equal(given, sum.Sum(nil)) {
			return nil
		}
	}
	return ErrSignature
}

func problem(w http.ResponseWriter, status int, detail, remedy string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"status": status, "detail": detail, "remedy": remedy}) // the client has gone
}
