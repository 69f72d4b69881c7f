package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrLocked means that the bucket retains an object. Amazon S3 hides such an object behind a delete marker, but some
// storage refuses the deletion.
var ErrLocked = errors.New("the object is locked")

// lockWords are how storage names a retention. There is no common error code, and some use AccessDenied.
var lockWords = regexp.MustCompile(`(?i)object ?lock|\bWORM\b|retention ?policy`)

// explain adds a remedy to an error of minio-go, and fs.ErrNotExist if the object is missing.
func (b *Bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	if keys, ok := errors.AsType[keysError](err); ok {
		if try := remedy.Of(keys.cause); try != "" {
			return remedy.Wrap(keys, "%s", try)
		}
		return keys
	}
	address, region, keysFile := "the bucket's address", "the region setting", "the credentials"
	if s := b.cfg.Setting; s != "" {
		address, region, keysFile = s, s+"-region", "the file that "+s+"-credentials names"
	}
	said, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return remedy.Wrap(fmt.Errorf("reach the bucket: %w", err), "check %s, and that this machine reaches it", address)
	}
	err = fmt.Errorf("the bucket says %d %s: %s %s",
		said.StatusCode, http.StatusText(said.StatusCode), said.Code, b.redact(said.Message))
	switch {
	case said.Code == minio.NoSuchBucket:
		return remedy.Wrap(err, "make the bucket, or name another one in %s", address)
	case said.Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	case said.StatusCode/100 == 4 && lockWords.MatchString(said.Code+" "+said.Message):
		return fmt.Errorf("%w: %w", ErrLocked, err)
	case said.Code == "RequestTimeTooSkewed":
		return remedy.Wrap(err, "set the clock of this machine: `date`")
	case said.Code == "ExpiredToken", said.Code == "InvalidToken":
		return remedy.Wrap(err, "put new temporary keys and their aws_session_token into %s", keysFile)
	case said.Code == minio.AuthorizationHeaderMalformed, said.StatusCode/100 == 3:
		return remedy.Wrap(err, "set %s to the region of the bucket, and %s to its endpoint", region, address)
	case said.StatusCode == http.StatusForbidden:
		return remedy.Wrap(err, "check the keys in %s, and that they may list, read, write and delete in this directory", keysFile)
	}
	return err
}

// redact removes the session token from a message, since a proxy's error page may quote the request's headers.
func (b *Bucket) redact(message string) string {
	if keys, err := b.cfg.Keys(); err == nil && keys.SessionToken != "" {
		return strings.ReplaceAll(message, keys.SessionToken, "[redacted]")
	}
	return message
}
