package repository

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/versioned"
)

// Backup is the manifest of one backup of a site. It holds the newest content of everything that the site had: a part
// that could not be saved is carried over from the backup before, with its older time.
type Backup struct {
	Name       string    `json:"-"` // NUMBER-TIME; the number gives the order, whatever the clocks did
	Time       time.Time `json:"time"`
	Volumes    []Volume  `json:"volumes,omitempty"`
	Snapshot   *Content  `json:"snapshot,omitempty"`   // a file of package snapshot
	Attachment *Content  `json:"attachment,omitempty"` // what the fleet agent stores
}

// Volume is the content of one claim.
type Volume struct {
	Namespace string `json:"namespace"`
	Claim     string `json:"claim"`
	Content
}

// Content is one state of a stream: of a volume, the snapshot or the attachment.
type Content struct {
	Stream    string    `json:"stream"`
	Taken     time.Time `json:"taken"`
	SizeBytes int64     `json:"sizeBytes"`
	// DataBytes is SizeBytes without the blocks of zeros.
	DataBytes int64 `json:"dataBytes"`
	// AddedBytes is what the destination stores for this state in addition to the state before.
	AddedBytes int64 `json:"addedBytes"`
	// Packs, written over zeros in this order, give the content.
	Packs []string `json:"packs,omitempty"`
	// LastPack is the highest pack number of the stream at the time. Packs above it stem from an interrupted backup.
	LastPack int64 `json:"lastPack"`
}

// Names of streams.
const (
	SnapshotStream   = command.SnapshotPart
	AttachmentStream = command.AttachmentPart
)

// VolumeStream is keyed by the claim, so that backups stay incremental when a claim gets a new volume.
func VolumeStream(namespace, claim string) string { return "claim/" + namespace + "/" + claim }

// Contents returns everything in the backup.
func (b Backup) Contents() []Content {
	var all []Content
	for _, v := range b.Volumes {
		all = append(all, v.Content)
	}
	for _, c := range []*Content{b.Snapshot, b.Attachment} {
		if c != nil {
			all = append(all, *c)
		}
	}
	return all
}

// Content returns what the backup holds of a stream, or nil.
func (b Backup) Content(stream string) *Content {
	all := b.Contents()
	if i := slices.IndexFunc(all, func(c Content) bool { return c.Stream == stream }); i >= 0 {
		return &all[i]
	}
	return nil
}

const (
	manifestFormat   = versioned.Format(1)
	maxManifestBytes = 32 << 20
	zstdWindowBytes  = 512 << 10
	ticketName       = "ticket"
)

func newCompressor(w io.Writer) (*zstd.Encoder, error) {
	return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindowBytes),
		zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
}

func newDecompressor(data []byte) (*zstd.Decoder, error) {
	return zstd.NewReader(bytes.NewReader(data), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(zstdWindowBytes))
}

func (b Backup) encode() ([]byte, error) {
	text, err := manifestFormat.Marshal(b)
	if err != nil {
		return nil, err
	}
	if len(text) > maxManifestBytes {
		return nil, fmt.Errorf("the list of the backup's packs has %d bytes, and the limit is %d", len(text), maxManifestBytes)
	}
	var out bytes.Buffer
	z, err := newCompressor(&out)
	if err != nil {
		return nil, err
	}
	if _, err := z.Write(text); err != nil {
		return nil, err
	}
	err = z.Close()
	return out.Bytes(), err
}

func decodeBackup(name string, data []byte) (Backup, error) {
	z, err := newDecompressor(data)
	if err != nil {
		return Backup{}, err
	}
	defer z.Close()
	text, err := io.ReadAll(io.LimitReader(z, maxManifestBytes))
	if err != nil {
		return Backup{}, backup.Damaged(backup.ManifestPrefix+name, "cannot be decompressed")
	}
	if err := manifestFormat.Check("backup "+name, text); err != nil {
		return Backup{}, err
	}
	b := Backup{Name: name}
	if json.Unmarshal(text, &b) != nil || slices.ContainsFunc(b.Contents(), Content.malformed) {
		return Backup{}, backup.Damaged(backup.ManifestPrefix+name, "is malformed")
	}
	return b, nil
}

func (c Content) malformed() bool {
	return c.SizeBytes < 0 || c.SizeBytes > maxBlocks*BlockBytes ||
		slices.ContainsFunc(c.Packs, func(pack string) bool { return backup.PackNumber(pack) == 0 })
}
