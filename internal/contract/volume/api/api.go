// Package api describes a site's replicated volumes to the features that build on them: snapshots, backups, the fleet
// agent and the command line. It has no heavy imports.
package api

import (
	"context"
	"errors"
	"io"
	"time"
)

const (
	// ClassName is the packaged StorageClass.
	ClassName = "replicated"
	// AutomaticClass is the packaged default StorageClass. Its claims get an Automatic volume or a local directory.
	AutomaticClass = "automatic"
	// DriverName is the CSI driver, and the provisioner that a StorageClass names.
	DriverName = "replicated.atoll.dev"
)

// Errors that callers decide on.
var (
	ErrNotFound = errors.New("no such volume")
	// ErrConflict means that a volume with this ID exists and has another size, kind or source.
	ErrConflict = errors.New("a different volume has this name")
	ErrNoSpace  = errors.New("not enough disk space")
	// ErrInvalid means that a request can never succeed, and ErrSize that the reason is its size.
	ErrInvalid = errors.New("invalid request")
	ErrSize    = errors.New("size out of range")
	// ErrNoDriver means that the node of a claim's first pod cannot mount replicated volumes.
	ErrNoDriver = errors.New("its node cannot mount replicated volumes")
	// ErrInUse means that the volume is mounted, or that another volume is still being filled from it.
	ErrInUse = errors.New("the volume is in use")
)

// State sums up a volume.
type State string

// States of a volume.
const (
	Healthy     State = "healthy"     // every placed copy is current
	Degraded    State = "degraded"    // writable, with fewer current copies than it should have
	Filling     State = "filling"     // waits for its first content and cannot be mounted
	Unavailable State = "unavailable" // writes block or fail
)

// CopyState is the state of one copy.
type CopyState string

// States of a copy.
const (
	Current     CopyState = "current"     // has every acknowledged write
	Syncing     CopyState = "syncing"     // is receiving the blocks that differ
	Stale       CopyState = "stale"       // is behind and waits for a resync
	Unreachable CopyState = "unreachable" // its node does not answer
)

// Volume is what `atoll volume list -o json` prints. Its fields are a promise.
type Volume struct {
	// ID is the CSI volume handle, and the name of the PersistentVolume when one was provisioned for a claim.
	ID string `json:"id"`
	// Namespace and Claim name the claim that is bound to the volume; empty for a snapshot or a released volume.
	Namespace string `json:"namespace,omitempty"`
	Claim     string `json:"claim,omitempty"`
	// Snapshot marks a read-only volume that holds a VolumeSnapshot's content.
	Snapshot bool    `json:"snapshot,omitempty"`
	Source   *Source `json:"source,omitempty"`

	Created time.Time `json:"created"`
	// Filled is when the first content was complete; zero while State is Filling, and for a volume without a source.
	Filled    time.Time `json:"filled,omitzero"`
	SizeBytes int64     `json:"sizeBytes"`
	// UsedBytes is what the file system uses or, if that is not known, what a copy occupies. 0 if neither is known.
	UsedBytes int64 `json:"usedBytes"`
	// UsedPercent is the share of blocks or inodes that df shows, whichever is higher, or that of a nearly full disk
	// which would stop writes first. 0 if unknown.
	UsedPercent int `json:"usedPercent,omitempty"`
	// Full means that the file system is out of blocks or inodes.
	Full bool `json:"full,omitempty"`
	// Shortage is set from NearlyFullPercent. Its cause continues "volume NAME is ".
	Shortage *Problem `json:"shortage,omitempty"`
	// ResizeFailure says why the volume has less than its claim asks for. Its cause continues "volume NAME ".
	ResizeFailure *Problem `json:"resizeFailure,omitempty"`

	Owner   string `json:"owner"`   // the node that serves the volume
	Mounted bool   `json:"mounted"` // on the owner
	// TiedTo names the server that has the only copy of a volume whose class has copies: "1", or of an automatic one at a
	// small site. No other can mount it.
	TiedTo string `json:"tiedTo,omitempty"`

	// Lost means that no server of the site has a current copy: their nodes were removed, or have a blank disk. The
	// volume is never mounted until such a copy returns or Site.Reset is called.
	Lost bool `json:"lost,omitempty"`

	State   State    `json:"state"`
	Copies  []Copy   `json:"copies"`
	Problem *Problem `json:"problem,omitempty"`
}

// Copy is one node's copy of a volume.
type Copy struct {
	Node  string    `json:"node"`
	State CopyState `json:"state"`
	// SyncedBytes of TotalBytes are done while State is Syncing.
	SyncedBytes int64     `json:"syncedBytes,omitempty"`
	TotalBytes  int64     `json:"totalBytes,omitempty"`
	LastScrub   time.Time `json:"lastScrub,omitzero"`
}

// Problem says why a volume is not healthy and what to do.
type Problem struct {
	Cause  string `json:"cause"`
	Remedy string `json:"remedy,omitempty"`
}

// Spec describes a new volume.
type Spec struct {
	ID        string // at most 128 letters, digits, dots, dashes and underscores, beginning with a letter or digit
	SizeBytes int64  // rounded up to whole MiB; 0 takes the size of Source.Volume
	Snapshot  bool
	Source    *Source // nil gives an empty file system
	// AllowOneCopy lets writes go on with the owner's copy alone, as the class parameter minimumCopies: "1" does.
	AllowOneCopy bool
	// Tied keeps a single copy on one server, as the class parameter copies: "1" does.
	Tied bool `json:",omitempty"`
	// Automatic lets the site choose: SizeBytes is a wish, the volume grows with its data, and it is tied to one server
	// until the site has three.
	Automatic bool `json:",omitempty"`
	// LeastBytes is the size below which an Automatic volume is of no use.
	LeastBytes int64 `json:",omitempty"`
}

// Source is where a volume's first content comes from. It is stored in the datastore, so it holds no secret.
type Source struct {
	// Volume is a volume or snapshot of this site. The site copies a frozen view of it without further help.
	Volume string `json:"volume,omitempty"`
	// Kind and Ref name content from outside, such as a backup. The volume waits for a call of Site.Fill.
	Kind string `json:"kind,omitempty"`
	Ref  string `json:"ref,omitempty"`
}

// Site is the replicated volumes of a site, as one of its servers offers them. Consumers declare the methods they use.
type Site interface {
	// List returns all volumes and snapshots, sorted by ID. It works without quorum, from what this server last knew,
	// and costs nothing on a site without volumes. This node owns those whose Owner is its name.
	List(ctx context.Context) ([]Volume, error)
	// Get returns one volume. Errors: ErrNotFound.
	Get(ctx context.Context, id string) (Volume, error)
	// Create records a volume and returns at once; one with a source is Filling until its content is complete. Repeating
	// the call is harmless. Errors: ErrConflict, ErrNoSpace, ErrNotFound for the source.
	Create(ctx context.Context, spec Spec) (Volume, error)
	// Delete removes a volume and, in time, all its copies. A missing volume is no error. Errors: ErrInUse.
	Delete(ctx context.Context, id string) error
	// Fill moves a Filling volume to this node, empties it and calls write. When write returns nil, the content is
	// flushed and the volume may be mounted. After an error or a crash the volume is still Filling.
	// Offsets and lengths are multiples of 4096, and what is not written reads as zeros. resume may keep what an earlier
	// attempt has written.
	Fill(ctx context.Context, id string, resume Resumer, write func(ctx context.Context, to io.WriterAt) error) error
	// Reset gives a volume whose data is lost new copies, which are empty or come from source, under the same ID and
	// claim. Old copies that turn up later stay on their disks. Errors: ErrNotFound, ErrNoSpace, and ErrInUse while a
	// volume that is not Lost is mounted on a live node.
	Reset(ctx context.Context, id string, source *Source) error
}

// Checksummer tells the blocks of a volume apart without reading them.
type Checksummer interface {
	// Checksums fills sums from the block number first on. A block has 4096 bytes, and one of zeros the checksum 0.
	Checksums(first int64, sums []uint64) error
}

// Resumer looks at a volume before it is filled. If it is called and returns true, the volume is not emptied.
type Resumer func(ctx context.Context, have Checksummer) bool

// Claim is a PersistentVolumeClaim that is about to be provisioned.
type Claim struct {
	Namespace, Name     string
	Labels, Annotations map[string]string
	SizeBytes           int64
	// DataSource is the claim's dataSourceRef or dataSource; nil without either. The site resolves the kind
	// PersistentVolumeClaim itself.
	DataSource *Reference
}

// Reference names an object in the claim's namespace.
type Reference struct{ APIGroup, Kind, Name string }

// Resolver says where a claim's first content comes from, and the least size that holds it. It returns a nil source for
// a claim that is not its business. An error becomes an event on the claim, which stays Pending and is tried again.
// Resolvers are asked in order, also for claims without a data source; the first source counts.
type Resolver func(ctx context.Context, claim Claim) (source *Source, minSizeBytes int64, err error)
