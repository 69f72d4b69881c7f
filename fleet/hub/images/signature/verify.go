package signature

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
)

// ErrUnsigned is returned if the registry answers, and has no signature of the image by one of the keys.
var ErrUnsigned = errors.New("has no signature by one of the hub's keys")

const (
	bundleMediaType     = "application/vnd.dev.sigstore.bundle" // followed by a version
	simpleMediaType     = "application/vnd.dev.cosign.simplesigning.v1+json"
	signatureAnnotation = "dev.cosignproject.cosign/signature"

	maxCandidates = 100     // manifests for one image, and layers of each
	maxPayload    = 1 << 20 // bytes; a signature has about a thousand, and larger referrers are attestations
)

// Verify returns the ID of a key that has signed a digest of an image's repository.
func (p *Policy) Verify(ctx context.Context, store imagestore.Reader, image string, signed digest.Digest) (string, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return "", err
	}
	repository := named.Name()
	candidates, failure := findCandidates(ctx, store, repository, signed)
	for _, candidate := range candidates[:min(len(candidates), maxCandidates)] {
		manifest, err := store.Manifest(ctx, repository, candidate.Digest)
		failure = cmp.Or(failure, unlessMissing(err))
		for _, layer := range manifest.Layers[:min(len(manifest.Layers), maxCandidates)] {
			if layer.Size > maxPayload || (layer.MediaType != simpleMediaType && !strings.HasPrefix(layer.MediaType, bundleMediaType)) {
				continue
			}
			payload, err := readBlob(ctx, store, repository, layer.Digest)
			failure = cmp.Or(failure, unlessMissing(err))
			if id := p.signer(layer, payload, signed); id != "" {
				return id, nil
			}
		}
	}
	if failure != nil {
		return "", fmt.Errorf("read the image's signatures: %w", failure)
	}
	return "", ErrUnsigned
}

// findCandidates lists the manifests that may be signatures: the older tag, the referrers, and the index that clients
// keep in place of referrers at a registry without that API. Copying tools bring that tag to the hub too.
func findCandidates(ctx context.Context, store imagestore.Reader, repository string, signed digest.Digest) (
	candidates []ocispec.Descriptor, failure error,
) {
	tag := repository + ":" + strings.Replace(signed.String(), ":", "-", 1)
	older, olderErr := store.Resolve(ctx, tag+".sig")
	if olderErr == nil {
		candidates = append(candidates, older)
	}
	referrers, referrersErr := store.Referrers(ctx, repository, signed)
	fallback, fallbackErr := store.Resolve(ctx, tag)
	if fallbackErr == nil {
		var index imagestore.Manifest
		index, fallbackErr = store.Manifest(ctx, repository, fallback.Digest)
		referrers = append(referrers, index.Manifests...)
	}
	return append(candidates, referrers...),
		cmp.Or(unlessMissing(olderErr), unlessMissing(referrersErr), unlessMissing(fallbackErr))
}

func unlessMissing(err error) error {
	if errors.Is(err, imagestore.ErrNotFound) {
		return nil
	}
	return err
}

func readBlob(ctx context.Context, store imagestore.Reader, repository string, d digest.Digest) ([]byte, error) {
	blob, err := store.OpenBlob(ctx, repository, d)
	if err != nil {
		return nil, err
	}
	defer blob.Close()
	return io.ReadAll(io.LimitReader(blob, maxPayload))
}

// signer returns the key that has signed a layer which vouches for the digest, or "".
func (p *Policy) signer(layer ocispec.Descriptor, payload []byte, signed digest.Digest) string {
	var message []byte
	var signatures [][]byte
	if layer.MediaType == simpleMediaType {
		message, signatures = simpleSignature(layer, payload, signed)
	} else {
		message, signatures = bundleSignatures(payload, signed)
	}
	for _, signature := range signatures[:min(len(signatures), maxCandidates)] {
		if i := slices.IndexFunc(p.keys, func(k key) bool { return k.signed(message, signature) }); i >= 0 {
			return p.keys[i].id
		}
	}
	return ""
}

func simpleSignature(layer ocispec.Descriptor, payload []byte, signed digest.Digest) (message []byte, signatures [][]byte) {
	var claim struct {
		Critical struct {
			Type  string
			Image struct {
				Digest digest.Digest `json:"docker-manifest-digest"`
			}
		}
	}
	signature, err := base64.StdEncoding.DecodeString(layer.Annotations[signatureAnnotation])
	if err != nil || json.Unmarshal(payload, &claim) != nil ||
		claim.Critical.Type != "cosign container image signature" || claim.Critical.Image.Digest != signed {
		return nil, nil
	}
	return payload, [][]byte{signature}
}

// bundleSignatures accepts only the statement of `cosign sign`. An attestation by the same key, such as the report of
// a failed scan, does not approve the image.
func bundleSignatures(payload []byte, signed digest.Digest) (message []byte, signatures [][]byte) {
	var bundle struct {
		Envelope struct {
			Payload     []byte
			PayloadType string
			Signatures  []struct{ Sig []byte }
		} `json:"dsseEnvelope"`
	}
	type subject struct{ Digest map[digest.Algorithm]string }
	var statement struct {
		PredicateType string
		Subject       []subject
	}
	envelope := &bundle.Envelope
	if json.Unmarshal(payload, &bundle) != nil || json.Unmarshal(envelope.Payload, &statement) != nil ||
		envelope.PayloadType != "application/vnd.in-toto+json" ||
		statement.PredicateType != "https://sigstore.dev/cosign/sign/v1" ||
		!slices.ContainsFunc(statement.Subject, func(s subject) bool { return s.Digest[signed.Algorithm()] == signed.Encoded() }) {
		return nil, nil
	}
	for _, s := range envelope.Signatures {
		signatures = append(signatures, s.Sig)
	}
	// DSSE signs this encoding of type and payload.
	return fmt.Appendf(nil, "DSSEv1 %d %s %d %s",
		len(envelope.PayloadType), envelope.PayloadType, len(envelope.Payload), envelope.Payload), signatures
}
