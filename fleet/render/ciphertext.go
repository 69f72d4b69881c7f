package render

import (
	"cmp"
	"errors"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	strayCiphertext     = "is encrypted, but sops' metadata is not with it, so sites would get the ciphertext"
	strayCiphertextHint = "keep the whole file as sops wrote it, with one object in each document, as a manifest or in a secretGenerator"
)

// checkCiphertext finds what is wrong with encrypted values without the hub's key.
func (w *work) checkCiphertext(o *object) {
	if secrets.IsEncrypted(o.data) {
		for _, at := range secrets.Unquoted(o.data) {
			w.add(o.finding(at, "is a number or a boolean once it is decrypted, but must be a string", "put the value in quotes with `sops FILE`"))
		}
		return
	}
	// A Secret is refused by scanVariant. A ConfigMap gets only a warning, because a pod may decrypt it itself.
	if o.kind() != "ConfigMap" {
		return
	}
	eachText(o.data["data"], []string{"data"}, func(at []string, value string) {
		if secrets.HoldsCiphertext(value) {
			w.warn(o.finding(at, "holds values that sops has encrypted, and sites get them encrypted; use a secretGenerator to have them decrypted", "").String())
		}
	})
}

// encryptionFinding places an error of package secrets in the object.
func (o *object) encryptionFinding(err error) repo.Finding {
	if value, ok := errors.AsType[*secrets.ValueError](err); ok {
		return o.finding(value.Path, value.Text, encryptionRemedy(err))
	}
	return o.finding([]string{secrets.Field}, err.Error(), encryptionRemedy(err))
}

func encryptionRemedy(err error) string { return cmp.Or(remedy.Of(err), reencryptHint) }
