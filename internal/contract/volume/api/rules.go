package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// ServerLabel, with the value "true", is on the nodes that can mount replicated volumes. It is the CSI topology key.
const ServerLabel = "topology.replicated.atoll.dev/server"

// PeerPort is the TCP port on which the servers' replicators reach each other.
const PeerPort = 10269

// Limits of a volume.
const (
	MinSizeBytes = 16 << 20 // a smaller request is rounded up, to leave room beside ext4's journal
	MaxSizeBytes = 1 << 40
	MaxIDLength  = 128
)

// Publication says how a pod gets a volume that is staged on its node.
type Publication struct {
	StagingPath, Target string
	Options             []string // of the staging mount
	ReadOnly            bool
	Exclusive           bool // no other pod may have the volume
}

// Usage describes a file system.
type Usage struct {
	TotalBytes     int64 `json:"totalBytes"`
	UsedBytes      int64 `json:"usedBytes"`
	AvailableBytes int64 `json:"availableBytes"`
	TotalInodes    int64 `json:"totalInodes"`
	FreeInodes     int64 `json:"freeInodes"`
}

type kindError struct {
	kind error
	text string
}

func (e kindError) Error() string { return e.text }
func (e kindError) Unwrap() error { return e.kind }

// Errorf returns an error that matches kind, one of this package's errors, without repeating the text of kind.
func Errorf(kind error, format string, args ...any) error {
	return kindError{kind: kind, text: fmt.Sprintf(format, args...)}
}

// Sentence puts an error and its remedy on one line, for an event.
func Sentence(err error) string {
	if try := remedy.Of(err); try != "" {
		return err.Error() + "; try: " + try
	}
	return err.Error()
}

// CheckID returns ErrInvalid for an ID that could not be a file name and a key of the datastore.
func CheckID(id string) error {
	const first = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	if id == "" || len(id) > MaxIDLength || !strings.Contains(first, id[:1]) || strings.Trim(id, first+"._-") != "" {
		return Errorf(ErrInvalid, "%.140q is no volume ID: it must begin with a letter or digit, and have at most %d letters, digits, dots, dashes and underscores", id, MaxIDLength)
	}
	return nil
}

// RoundSize returns the size of the volume that a request gets. Errors: ErrSize.
func RoundSize(requestBytes int64) (int64, error) {
	if requestBytes < 0 || requestBytes > MaxSizeBytes {
		return 0, remedy.Wrap(Errorf(ErrSize, "a replicated volume cannot have %d bytes", requestBytes), "request at most %dTi", MaxSizeBytes>>40)
	}
	const mib = 1 << 20
	return max(MinSizeBytes, (requestBytes+mib-1)/mib*mib), nil
}

// Parameters are those of a StorageClass. Spec describes the fields.
type Parameters struct{ AllowOneCopy, Tied bool }

// ParseParameters reads the parameters of a StorageClass. Errors: ErrInvalid.
func ParseParameters(parameters map[string]string) (p Parameters, err error) {
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		switch value := parameters[name]; {
		case name == "copies" && (value == "1" || value == "3"):
			p.Tied = value == "1"
		case name == "minimumCopies" && (value == "1" || value == "2"):
			p.AllowOneCopy = value == "1"
		case name == "csi.storage.k8s.io/fstype" && value == "ext4":
		default:
			return Parameters{}, remedy.Wrap(Errorf(ErrInvalid, "the class has the unsupported parameter %.100s: %.100q", name, value),
				`create the class with no other parameters than copies ("1" or "3"), minimumCopies ("1" or "2") and csi.storage.k8s.io/fstype (ext4)`)
		}
	}
	if p.Tied && parameters["minimumCopies"] == "2" {
		return Parameters{}, remedy.Wrap(Errorf(ErrInvalid, `a class with copies: "1" cannot have minimumCopies: "2"`), "remove minimumCopies")
	}
	return p, nil
}

// CheckBindingMode refuses a class that would tie a volume to a server before any pod has chosen one. Errors: ErrInvalid.
func (p Parameters) CheckBindingMode(mode string) error {
	if p.Tied && mode != "WaitForFirstConsumer" {
		return remedy.Wrap(Errorf(ErrInvalid, `a class with copies: "1" must wait for the first pod, which chooses the server`),
			"create the class with volumeBindingMode: WaitForFirstConsumer")
	}
	return nil
}
