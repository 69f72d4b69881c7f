package config

import "strings"

// EncryptsDisk reports whether the settings ask for an encrypted data directory.
func (c Config) EncryptsDisk() bool { return c.DiskEncryption != "" && c.DiskEncryption != "off" }

func (v *validator) disk() {
	const publicKey = "set disk-recipient to a public key, which starts with age1: `age-keygen -y FILE` prints it"
	switch {
	case v.EncryptsDisk() && len(v.DiskRecipients) == 0:
		v.fail("disk-encryption", publicKey, "disk-encryption needs disk-recipient, or a failed TPM would lose the data")
	case !v.EncryptsDisk() && len(v.DiskRecipients) > 0:
		v.fail("disk-recipient", "set disk-encryption to tpm or peers", "disk-recipient is set, but disk-encryption is off")
	}
	for _, key := range v.DiskRecipients {
		if !strings.HasPrefix(key, "age1") { // not quoted, because the value may be a secret key
			v.fail("disk-recipient", publicKey, "disk-recipient is not a public age key")
		}
	}
}
