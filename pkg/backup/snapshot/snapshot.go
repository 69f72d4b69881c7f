// Package snapshot saves a whole site in one file and gives it back: the datastore's content, the authorities, tokens and keys.
//
// A snapshot is consistent (the datastore's own, with the files of the same moment), compressed (zstd), encrypted (age) for keys that
// the owner holds, or else for the site's own, and signed by the site. With that key it needs nothing else to bring the site back on blank boxes.
//
// # The file
//
//	"atollsnp"  version, 4 bytes  size of header, 4 bytes  header, JSON: what may be known without a key
//	pieces of the encrypted part, each with its size in 4 bytes before it; size 0 is the end
//	signature: the signer's Ed25519 key, 32 bytes, and 64 bytes over the SHA-256 of everything before
//
// Numbers are big endian. Decrypted (age) and decompressed (zstd), the pieces are a tar archive: first manifest.json, which repeats the
// header and lists every file with size and SHA-256, then these files in order, datastore.snapshot among them. A reader believes
// nothing else, and bounds everything. The first number changes when an older atoll could not read the file.
//
// # What is refused
//
// A snapshot that was cut off, changed in any bit, or put together from others (signature, age's own authentication, manifest), and,
// where the signer is known, one that somebody else made. Nothing is laid down before all of it was checked.
//
// # Failure
//
// Files are written beside their names and renamed: what has a snapshot's name is whole. What a power cut leaves is removed at the
// next start. Restore makes everything in a folder of its own and swaps it in with one rename.
package snapshot

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Errors on which callers decide.
var (
	ErrDamaged = errors.New("the snapshot is damaged")                        // cut off or changed
	ErrSigner  = errors.New("the snapshot was made by somebody else")         // whole, but not by the signer that was asked for
	ErrKey     = errors.New("the snapshot is encrypted for another key")      // whole, but cannot be opened
	ErrNewer   = errors.New("the snapshot was made by a newer atoll")         // its version is not known
	ErrNone    = errors.New("there is no such snapshot")                      // in that place
	ErrRunning = errors.New("a snapshot cannot be laid over what runs there") // restore
)

// Extension of the names of snapshot files.
const Extension = ".atollsnap"

// Header is what a snapshot says without a key.
type Header struct {
	Name     string    `json:"name"` // without Extension
	Site     string    `json:"site,omitempty"`
	Node     string    `json:"node"` // on which it was made
	Created  time.Time `json:"created"`
	Revision int64     `json:"revision"` // of the datastore, at least
	Bytes    int64     `json:"bytes"`    // of everything in it
	Files    int       `json:"files"`
	Program  string    `json:"program"` // version of atoll
}

// stamp is the form of the time in names: it sorts, and no file system objects to it.
const stamp = "20060102T150405Z"

// NewName makes the name of a snapshot of this series: "scheduled-20260901T030000Z".
func NewName(series string, at time.Time) string { return series + "-" + at.UTC().Format(stamp) }

var seriesForm = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,60}[a-z0-9])?$`)

// CheckSeries tells whether snapshots may be named after it.
func CheckSeries(series string) error {
	if !seriesForm.MatchString(series) {
		return fmt.Errorf("%q is no name for snapshots: lower-case letters, digits, dots and dashes, at most 62", series)
	}
	return nil
}

// parseName takes a name apart. Only what NewName makes is a name, so that no name leads out of a folder.
func parseName(name string) (series string, at time.Time, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i < 0 || CheckSeries(name[:i]) != nil {
		return "", time.Time{}, false
	}
	at, err := time.Parse(stamp, name[i+1:])
	return name[:i], at, err == nil
}

// Info is one snapshot in one place.
type Info struct {
	Name    string    `json:"name"`
	Series  string    `json:"series"`
	Created time.Time `json:"created"` // by its name
	Bytes   int64     `json:"bytes"`   // of the file
}

// ahead tells that a snapshot is of the future, by more than clocks of one site are apart.
func (i Info) ahead(now time.Time) bool { return i.Created.After(now.Add(time.Hour)) }
