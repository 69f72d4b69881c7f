package render

import (
	"encoding/base64"
	"fmt"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
)

const (
	reencryptHint = "encrypt the file anew, to the key that `atoll fleet secret recipient` prints"
	// maxSecretBytes bounds the secrets of one app: they travel with what each site is told.
	maxSecretBytes = 128 << 10
)

// openSecrets opens what sops has encrypted, to see that sites will be able to use it. What is wrong is said without quoting values.
func (w *work) openSecrets(v *variant) {
	total := v.helm.secretBytes
	for _, o := range v.all() {
		w.checkCiphertext(o)
		if !secrets.IsEncrypted(o.data) || !w.onlyValues(o) || w.renderer.Secrets == nil {
			continue
		}
		values, err := w.renderer.Secrets(o.data)
		if w.renderer.isOtherHubs(v, err) {
			w.warnOf(repo.Finding{File: o.file, Text: otherHubsSecret})
			continue
		}
		if err != nil {
			w.add(o.encryptionFinding(err))
			continue
		}
		o.opened, o.secrets = true, values
		for _, s := range values {
			text := fmt.Sprint(s.Value)
			total += len(text)
			if o.kind() == "Secret" && s.Path[0] == "data" {
				if _, err := base64.StdEncoding.DecodeString(text); err != nil {
					w.add(o.finding(s.Path, "is no base64 once it is decrypted", "write the text itself under stringData"))
				}
			}
		}
	}
	if total > maxSecretBytes {
		w.add(engineFinding(v.app, fmt.Errorf("its secrets have %d bytes, more than %d", total, maxSecretBytes)))
	}
}

// onlyValues checks that an object can still be told from others: sops encrypts everything when it is not told otherwise.
func (w *work) onlyValues(o *object) bool {
	for _, at := range secrets.Places(o.data) {
		if at[0] == "apiVersion" || at[0] == "kind" || at[0] == "metadata" {
			w.add(o.finding(at, "is encrypted too, so nobody can tell what the object is", "sops encrypt --encrypted-regex '"+secrets.EncryptedKeys+"' FILE"))
			return false
		}
	}
	return true
}
