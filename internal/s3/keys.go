package s3

import (
	"fmt"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/atollhq/atoll/pkg/remedy"
)

// Keys are the credentials for a bucket. They never appear in an error.
type Keys struct {
	ID, Secret   string
	SessionToken string // only with temporary keys
}

// String hides the keys.
func (Keys) String() string { return "[redacted]" }

// GoString hides the keys.
func (Keys) GoString() string { return "[redacted]" }

// ReadKeys reads a file in the format of ~/.aws/credentials; see ParseKeys.
func ReadKeys(file string) (Keys, error) {
	const try = "write aws_access_key_id = ... and aws_secret_access_key = ... into %s, readable for root alone"
	data, err := os.ReadFile(file)
	if err != nil {
		return Keys{}, remedy.Wrap(fmt.Errorf("read the keys of the bucket: %w", err), try, file)
	}
	keys, ok := ParseKeys(string(data))
	if !ok {
		return Keys{}, remedy.Wrap(fmt.Errorf("%s has not both keys of the bucket", file), try, file)
	}
	return keys, nil
}

// ParseKeys returns the first aws_access_key_id and aws_secret_access_key, and reports whether both are there. An
// aws_session_token counts only in the profile of that ID. Profile headers are optional, which minio-go's own parser
// does not allow; that parser would also run a credential_process.
func ParseKeys(text string) (keys Keys, ok bool) {
	pastProfile := false
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		name, value, _ := strings.Cut(line, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		switch {
		case strings.HasPrefix(name, "[") && keys.ID == "":
			keys.SessionToken = ""
		case strings.HasPrefix(name, "["):
			pastProfile = true
		case name == "aws_access_key_id" && keys.ID == "":
			keys.ID = value
		case name == "aws_secret_access_key" && keys.Secret == "":
			keys.Secret = value
		case name == "aws_session_token" && keys.SessionToken == "" && !pastProfile:
			keys.SessionToken = value
		}
	}
	if keys.ID == "" || keys.Secret == "" {
		return Keys{}, false
	}
	return keys, true
}

// keyProvider gives minio-go the caller's keys, anew for each request.
type keyProvider func() (Keys, error)

// keysError marks an error of the caller's Keys. It does not unwrap, because a missing credentials file must not look
// like a missing object.
type keysError struct{ cause error }

func (e keysError) Error() string { return e.cause.Error() }

func (keyProvider) IsExpired() bool { return true }

func (p keyProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

func (p keyProvider) Retrieve() (credentials.Value, error) {
	keys, err := p()
	if err != nil {
		return credentials.Value{}, keysError{err}
	}
	return credentials.Value{
		AccessKeyID: keys.ID, SecretAccessKey: keys.Secret, SessionToken: keys.SessionToken,
		SignerType: credentials.SignatureV4,
	}, nil
}
