package git

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/go-git/go-billy/v5"
	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// packedObjects reads a repository's objects for one request, with the cached indexes of its packs. go-git's storage
// would decode every index for every request.
type packedObjects struct {
	storer.EncodedObjectStorer // go-git's, for loose objects, which only git itself writes

	dir     string
	files   billy.Filesystem
	packs   func() ([]pack, error)
	decoded cache.Object
	blobs   smallBlobs
}

func (c *repoCache) objects() *packedObjects {
	return &packedObjects{
		EncodedObjectStorer: objectsIn(c.dir), dir: c.dir, files: osfs.New(c.dir),
		packs: sync.OnceValues(c.packs), decoded: cache.NewObjectLRU(objectCacheBytes), blobs: c.blobs,
	}
}

// errLoose means that an object is in no pack, but has a file of its own.
var errLoose = errors.New("a loose object")

// find errors: errLoose, plumbing.ErrObjectNotFound.
func (o *packedObjects) find(hash plumbing.Hash) (pack, error) {
	packs, err := o.packs()
	if err != nil {
		return pack{}, err
	}
	for _, p := range packs {
		if has, err := p.index.Contains(hash); has || err != nil {
			return p, err
		}
	}
	name := hash.String()
	if _, err := os.Stat(filepath.Join(o.dir, "objects", name[:2], name[2:])); err == nil {
		return pack{}, errLoose
	}
	return pack{}, plumbing.ErrObjectNotFound
}

// inPack calls read with the open pack that holds an object, and the object's offset. Errors: those of find.
func (o *packedObjects) inPack(hash plumbing.Hash, read func(file *packfile.Packfile, offset int64) error) error {
	p, err := o.find(hash)
	if err != nil {
		return err
	}
	offset, err := p.index.FindOffset(hash)
	if err != nil {
		return err
	}
	f, err := o.files.Open(p.path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return read(packfile.NewPackfileWithCache(p.index, o.files, f, o.decoded, 0), offset)
}

// HasEncodedObject implements storer.EncodedObjectStorer.
func (o *packedObjects) HasEncodedObject(hash plumbing.Hash) error {
	if _, err := o.find(hash); !errors.Is(err, errLoose) {
		return err
	}
	return nil
}

// EncodedObject implements storer.EncodedObjectStorer.
func (o *packedObjects) EncodedObject(kind plumbing.ObjectType, hash plumbing.Hash) (object plumbing.EncodedObject, err error) {
	object, kept := o.keptBlob(hash)
	if kept && (kind == plumbing.AnyObject || kind == plumbing.BlobObject) {
		return object, nil
	}
	object, cached := o.decoded.Get(hash)
	if !cached {
		err = o.inPack(hash, func(file *packfile.Packfile, _ int64) (err error) {
			object, err = file.Get(hash)
			return err
		})
	}
	switch {
	case errors.Is(err, errLoose):
		return o.EncodedObjectStorer.EncodedObject(kind, hash)
	case err != nil:
		return nil, err
	case kind != plumbing.AnyObject && object.Type() != kind:
		return nil, plumbing.ErrObjectNotFound
	}
	return o.blobs.keep(object)
}

// keptBlob returns a blob that an earlier request has read, unless the repository has dropped the blob since.
func (o *packedObjects) keptBlob(hash plumbing.Hash) (plumbing.EncodedObject, bool) {
	blob, found := o.blobs.get(hash)
	return blob, found && o.HasEncodedObject(hash) == nil
}

// EncodedObjectSize implements storer.EncodedObjectStorer.
func (o *packedObjects) EncodedObjectSize(hash plumbing.Hash) (size int64, err error) {
	blob, kept := o.keptBlob(hash)
	if kept {
		return blob.Size(), nil
	}
	err = o.inPack(hash, func(file *packfile.Packfile, offset int64) (err error) {
		size, err = file.GetSizeByOffset(offset)
		return err
	})
	if errors.Is(err, errLoose) {
		return o.EncodedObjectStorer.EncodedObjectSize(hash)
	}
	return size, err
}

// DeltaObject implements storer.DeltaObjectStorer, so that a new pack reuses the stored deltas.
func (o *packedObjects) DeltaObject(kind plumbing.ObjectType, hash plumbing.Hash) (plumbing.EncodedObject, error) {
	var delta *storedDelta
	err := o.inPack(hash, func(file *packfile.Packfile, offset int64) error {
		header, err := file.Scanner().SeekObjectHeader(offset)
		if err != nil || !header.Type.IsDelta() {
			return err
		}
		delta = &storedDelta{hash: hash, base: header.Reference, size: header.Length}
		if header.Type == plumbing.OFSDeltaObject {
			if delta.base, err = file.FindHash(header.OffsetReference); err != nil {
				return err
			}
		}
		delta.SetType(header.Type)
		_, _, err = file.Scanner().NextObject(&delta.MemoryObject)
		return err
	})
	switch {
	case err != nil && !errors.Is(err, errLoose):
		return nil, err
	case delta == nil:
		return o.EncodedObject(kind, hash)
	}
	return delta, nil
}

// storedDelta implements plumbing.DeltaObject.
type storedDelta struct {
	plumbing.MemoryObject
	hash, base plumbing.Hash
	size       int64
}

// BaseHash names the object that the delta changes.
func (d *storedDelta) BaseHash() plumbing.Hash { return d.base }

// ActualHash names the object that the delta stands for.
func (d *storedDelta) ActualHash() plumbing.Hash { return d.hash }

// ActualSize only orders the objects of a new pack, so the delta's own size will do, as in go-git's storage.
func (d *storedDelta) ActualSize() int64 { return d.size }
