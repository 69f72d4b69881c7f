package controller_test

import (
	"crypto/tls"
	"testing"
)

func TestCipherSuitesChangeWithoutARestart(t *testing.T) {
	r, _, _ := newMutualRig(t)
	old, transport := r.clientWith()
	transport.ForceAttemptHTTP2, transport.TLSClientConfig.MaxVersion = false, tls.VersionTLS12
	transport.TLSClientConfig.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA}
	const url, served = "https://open.test/", "[CN=boss SUCCESS x]"
	r.gets(old, url, served)

	r.ciphers.Store(&[]uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256})
	r.controller.Wake()
	r.gets(old, url, `Get "`+url+`": remote error: tls: handshake failure`)
	r.answers(url, unasked)

	r.ciphers.Store(nil)
	r.controller.Wake()
	r.gets(old, url, served)
}
