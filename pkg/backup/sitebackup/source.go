package sitebackup

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

const (
	sourceKind = "backup"
	// Annotation makes a new claim start from a backup. Its value is signed, or anybody who may create a claim could
	// read the volumes of other namespaces.
	Annotation = "atoll.dev/from-backup"
)

// reference names one claim in one backup.
type reference struct {
	repository       string // the name given to Open; empty for the site's own
	backup           string
	namespace, claim string
}

// String puts the repository last, since only its name may hold a slash.
func (r reference) String() string {
	return strings.Join([]string{r.backup, r.namespace, r.claim, r.repository}, "/")
}

func (r reference) source() *api.Source { return &api.Source{Kind: sourceKind, Ref: r.String()} }

// restoredFrom returns the backup that a volume gets, or got, its first content from.
func restoredFrom(v api.Volume) (reference, bool) {
	if v.Source == nil || v.Source.Kind != sourceKind {
		return reference{}, false
	}
	f := append(strings.SplitN(v.Source.Ref, "/", 4), "", "", "") // a malformed reference finds no backup
	return reference{backup: f[0], namespace: f[1], claim: f[2], repository: f[3]}, true
}

func fillingFrom(v api.Volume) (reference, bool) {
	ref, ok := restoredFrom(v)
	return ref, ok && v.State == api.Filling
}

func sign(key backup.Key, text string) string {
	h := hmac.New(sha256.New, key[:])
	h.Write([]byte("atoll backup annotation 1\n" + text))
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// annotations returns SIGNATURE/SIZE/REFERENCE. The size is there so that a claim is provisioned without the uplink.
func annotations(key backup.Key, ref reference, sizeBytes int64) map[string]string {
	text := fmt.Sprintf("%d/%s", sizeBytes, ref)
	return map[string]string{Annotation: sign(key, text) + "/" + text}
}

// Resolve is the api.Resolver of claims that carry Annotation.
func (s *Service) Resolve(ctx context.Context, claim api.Claim) (*api.Source, int64, error) {
	value, ok := claim.Annotations[Annotation]
	if !ok {
		return nil, 0, nil
	}
	key, err := s.key(ctx)
	if err != nil {
		return nil, 0, err
	}
	signature, text, _ := strings.Cut(value, "/")
	size, ref, _ := strings.Cut(text, "/")
	sizeBytes, err := strconv.ParseInt(size, 10, 64)
	if err != nil || !hmac.Equal([]byte(signature), []byte(sign(key, text))) {
		return nil, 0, remedy.Wrap(errors.New("the annotation "+Annotation+" was not issued by this site"),
			"create the claim with `atoll backup restore --to`, or remove the annotation to get an empty volume")
	}
	return &api.Source{Kind: sourceKind, Ref: ref}, sizeBytes, nil
}

// findClaim returns a claim's content from a named backup, or from the newest one that has the claim.
func findClaim(ctx context.Context, repo *openRepository, ref reference) (reference, repository.Content, error) {
	name, content, err := repo.Find(ctx, ref.backup, repository.VolumeStream(ref.namespace, ref.claim))
	ref.backup = name
	return ref, content, err
}

// fits refuses content that is larger than the volume. A smaller file system grows when it is mounted.
func fits(c repository.Content, v api.Volume) error {
	if c.SizeBytes <= v.SizeBytes {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the backup has %d MiB, and the volume only %d MiB", c.SizeBytes>>20, v.SizeBytes>>20),
		"delete the claim, and run `atoll backup restore --to %s %s`", v.Claim, claimOf(v))
}
