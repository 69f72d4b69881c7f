// Package siteauth proves a site's key to the hub: by the client certificate or, where a proxy or a load balancer
// terminates TLS, by signing a nonce of the hub.
package siteauth

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/pathmtu"
)

// Sign returns the value of wire.HeaderProof for a message.
func Sign(certificate tls.Certificate, nonce string, message []byte) (string, error) {
	key, ok := certificate.PrivateKey.(crypto.Signer)
	if !ok || len(certificate.Certificate) == 0 {
		return "", errors.New("this site has no key or no certificate")
	}
	signature, err := proof.Sign(key, wire.ProofText(nonce, message))
	if err != nil {
		return "", fmt.Errorf("sign the hub's nonce: %w", err)
	}
	raw, err := json.Marshal(wire.Proof{Certificate: certificate.Certificate[0], Nonce: nonce, Signature: signature})
	return base64.StdEncoding.EncodeToString(raw), err
}

// Caller returns the certificate whose key the caller has proven, without verifying its issuer. signed is false for
// the certificate of the connection, which may be a load balancer's. After an error the caller needs a nonce.
func Caller(r *http.Request, nonces *proof.Nonces, message []byte) (leaf *x509.Certificate, signed bool, err error) {
	header := r.Header.Get(wire.HeaderProof)
	if header == "" {
		if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
			return nil, false, errors.New("no certificate was shown")
		}
		return r.TLS.PeerCertificates[0], false, nil
	}
	var p wire.Proof
	raw, err := base64.StdEncoding.DecodeString(header)
	if err == nil {
		err = wire.Unmarshal(raw, &p)
	}
	if err == nil {
		leaf, err = x509.ParseCertificate(p.Certificate)
	}
	if err != nil {
		return nil, true, fmt.Errorf("read the proof: %w", err)
	}
	if !nonces.Take(p.Nonce) {
		return nil, true, errors.New("the nonce is not one of this hub, or old, or used")
	}
	return leaf, true, proof.Verify(leaf, wire.ProofText(p.Nonce, message), p.Signature)
}

// postMessage is never JSON, so its signature cannot pass for that of a channel's hello.
func postMessage(path string, body []byte) []byte { return append([]byte("POST "+path+"\n"), body...) }

// Poster is Caller for a request of Hub.Post. The request's body can be read afterwards.
func Poster(r *http.Request, nonces *proof.Nonces) (*x509.Certificate, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, wire.MaxVouch+1))
	if err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	leaf, _, err := Caller(r, nonces, postMessage(r.URL.Path, body))
	return leaf, err
}

// Hub is how a server reaches the hub outside its site's channel.
type Hub struct {
	URL         string
	Trust       *tls.Config
	Certificate tls.Certificate
	Proxy       func(*http.Request) (*url.URL, error)
}

// Post sends a document of at most wire.MaxVouch bytes, and expects no content in return.
func (h Hub) Post(ctx context.Context, path string, body []byte) error {
	answer, err := h.send(ctx, path, body, http.Header{})
	if err != nil {
		return err
	}
	if nonce := answer.Header.Get(wire.HeaderNonce); nonce != "" {
		signature, err := Sign(h.Certificate, nonce, postMessage(path, body))
		if err != nil {
			return err
		}
		answer, err = h.send(ctx, path, body, http.Header{wire.HeaderProof: {signature}})
		if err != nil {
			return err
		}
	}
	if answer.StatusCode != http.StatusNoContent {
		return errors.New("the hub answers " + answer.Status)
	}
	return nil
}

// send returns a response whose body is closed.
func (h Hub) send(ctx context.Context, path string, body []byte, header http.Header) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header
	transport := &http.Transport{Proxy: h.Proxy, DialContext: pathmtu.Least.Dial, TLSClientConfig: h.Trust.Clone(), DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // also ends a handshake that has stalled
	// The CAs that the hub names in the handshake are those of its API, so Go would not offer the site's certificate.
	transport.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &h.Certificate, nil }
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	return answer, answer.Body.Close()
}
