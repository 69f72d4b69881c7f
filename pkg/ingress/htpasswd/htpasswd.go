// Package htpasswd reads the password files of Apache's htpasswd and verifies passwords.
//
// It knows bcrypt, apr1, MD5 crypt, SHA-256 crypt, SHA-512 crypt and {SHA}. Plain text is refused because every node
// stores the file, and DES crypt because it compares only eight characters. No error quotes the file.
package htpasswd

import (
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/GehirnInc/crypt"
	"github.com/GehirnInc/crypt/apr1_crypt"
	"github.com/GehirnInc/crypt/md5_crypt"
	"github.com/GehirnInc/crypt/sha256_crypt"
	"github.com/GehirnInc/crypt/sha512_crypt"
	"golang.org/x/crypto/bcrypt"

	"github.com/atollhq/atoll/internal/plaintext"
)

const (
	// MaxBytes bounds a file. It leaves room for about 3,000 users.
	MaxBytes = 256 << 10
	// maxPasswordBytes is htpasswd's own limit. The work of SHA crypt grows with the length.
	maxPasswordBytes = 255
)

// usableHash also bounds the cost, to about a second for each attempt.
var usableHash = sync.OnceValue(func() *regexp.Regexp {
	const char, salt = `[./0-9A-Za-z]`, `[!-#%-9;<>-~]`
	const rounds = `(rounds=[1-9]\d{3,5}\$)?`
	return regexp.MustCompile(`^(` + strings.Join([]string{
		`\$2[aby]\$(0[4-9]|1[0-4])\$` + char + `{53}`,
		`\$(apr)?1\$` + salt + `{1,8}\$` + char + `{22}`,
		`\$5\$` + rounds + salt + `{1,16}\$` + char + `{43}`,
		`\$6\$` + rounds + salt + `{1,16}\$` + char + `{86}`,
		`\{SHA\}[+/0-9A-Za-z]{27}=`,
	}, "|") + `)$`)
})

// Users holds password hashes by user name.
type Users map[string]string

// Parse returns the usable lines of a file. The error describes the first line that was left out, so there may be
// both users and an error. Without users there is always an error.
func Parse(file []byte) (Users, error) {
	if len(file) > MaxBytes {
		return nil, fmt.Errorf("it has %d bytes, and the limit is %d", len(file), MaxBytes)
	}
	users := Users{}
	var skipped []error
	for i, line := range strings.Split(string(plaintext.Decode(file)), "\n") {
		if line = strings.Trim(line, " \t"); line == "" || line[0] == '#' {
			continue
		}
		name, rest, _ := strings.Cut(line, ":")
		hash, _, _ := strings.Cut(rest, ":") // a comment may follow
		switch {
		case name == "" || hash == "" || !utf8.ValidString(name):
			skipped = append(skipped, fmt.Errorf("line %d is not USER:HASH in UTF-8", i+1))
		case users[name] != "":
			skipped = append(skipped, fmt.Errorf("line %d repeats a user", i+1))
		case !usableHash().MatchString(hash):
			skipped = append(skipped, fmt.Errorf("line %d has an unsupported, damaged or too costly hash", i+1))
		default:
			users[name] = hash
		}
	}
	switch {
	case len(skipped) > 1:
		return users, fmt.Errorf("%w (%d unusable lines in all)", skipped[0], len(skipped))
	case len(skipped) == 1:
		return users, skipped[0]
	case len(users) == 0:
		return nil, errors.New("it lists no user")
	}
	return users, nil
}

// Format returns the file for the users, sorted by name.
func (u Users) Format() []byte {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(u)) {
		lines = append(lines, name+":"+u[name])
	}
	return []byte(strings.Join(lines, "\n"))
}

// Verify reports whether a password has a hash.
func Verify(hash, password string) bool {
	if len(password) > maxPasswordBytes || !usableHash().MatchString(hash) {
		return false
	}
	var scheme crypt.Crypter
	switch hash[:2] {
	case "$2":
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	case "$a":
		scheme = apr1_crypt.New()
	case "$1":
		scheme = md5_crypt.New()
	case "$5":
		scheme = sha256_crypt.New()
	case "$6":
		scheme = sha512_crypt.New()
	default:
		sum := sha1.Sum([]byte(password))
		return equal(hash, "{SHA}"+base64.StdEncoding.EncodeToString(sum[:]))
	}
	// The library's own Verify takes part of the digest for the salt if the hash has rounds and a short salt.
	computed, err := scheme.Generate([]byte(password), []byte(hash[:strings.LastIndexByte(hash, '$')]))
	return err == nil && equal(hash, computed)
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
