package wire

import "crypto/ed25519"

// A partial Desired lacks the secrets that its site already has (Patch.CarrySecrets). Its signature has a context of
// its own, so that it cannot pass for a whole Desired and take those secrets away.
const partialContext = "atoll partial desired 1\n"

// SealPartialWith is SealDesiredWith for a partial Desired.
func SealPartialWith(buffer *[]byte, d *Desired, key ed25519.PrivateKey) (Envelope, error) {
	return sealWith(buffer, partialContext, d, key)
}

// VerifyPartial is VerifyDesired for a partial Desired. Errors: ErrSignature.
func VerifyPartial(e Envelope, keys []PublicKey) error {
	return e.verify(keys, partialContext)
}
