package s3

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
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
	keys, err := ParseKeys(string(data))
	if err != nil {
		return Keys{}, remedy.Wrap(fmt.Errorf("%s has not both keys of the bucket: %w", file, err), try, file)
	}
	return keys, nil
}

// ParseKeys returns the keys of the first profile that has an aws_access_key_id. Profile headers are optional, which
// minio-go's own parser does not allow; that parser would also run a credential_process. Errors quote no input.
func ParseKeys(text string) (keys Keys, err error) {
	for line := range strings.Lines(string(plaintext.Decode([]byte(text)))) {
		name, value, _ := strings.Cut(line, "=")
		// Providers also hand out keys as a shell's variables.
		name = strings.ToLower(strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(name), "export ")))
		if strings.HasPrefix(name, "[") && keys.ID != "" {
			break
		}
		switch value = plainValue(value); {
		case strings.HasPrefix(name, "["):
			keys = Keys{}
		case name == "aws_access_key_id":
			keys.ID = cmp.Or(keys.ID, value)
		case name == "aws_secret_access_key":
			keys.Secret = cmp.Or(keys.Secret, value)
		case name == "aws_session_token":
			keys.SessionToken = cmp.Or(keys.SessionToken, value)
		}
	}
	switch {
	case keys.ID == "":
		return Keys{}, errors.New("aws_access_key_id is missing or empty")
	case keys.Secret == "":
		return Keys{}, errors.New("aws_secret_access_key is missing or empty in the first profile with an aws_access_key_id")
	}
	return keys, nil
}

// A comment needs a space before it, because the secret of a self-hosted bucket may hold any character.
var valueForm = regexp.MustCompile(`^(?:"([^"]*)"|'([^']*)'|(.*?))(?:\s+[#;].*)?$`)

// plainValue removes quotes and a trailing comment.
func plainValue(text string) string {
	m := valueForm.FindStringSubmatch(strings.TrimSpace(text))
	return m[1] + m[2] + m[3]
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
