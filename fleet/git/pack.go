package git

import (
	"bytes"
	"context"
	"crypto/sha1" //nolint:gosec // git's
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"

	"github.com/atollhq/atoll/internal/remedy"
)

// fill takes a pack from the network: to disk, never longer than allowed, then looked through before anything is unpacked, then indexed.
func (s *Server) fill(ctx context.Context, q *quarantine, r io.Reader, limits Limits) error {
	path := filepath.Join(q.dir, incomingFile)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("take the pack: %w", err)
	}
	defer f.Close()
	if err := copyPack(f, r, limits); err != nil {
		return err
	}
	s.unpacking.Lock()
	defer s.unpacking.Unlock()
	return s.cfg.Unpack.Do(ctx, indexJob{*q, limits})
}

var (
	errCutPack     = errors.New("the pack was cut")
	errDamagedPack = errors.New("the pack is damaged")
)

// packTooLargeError is the limit that a pack has exceeded, in bytes.
type packTooLargeError int64

func (e packTooLargeError) Error() string {
	if e%(1<<20) != 0 {
		return fmt.Sprintf("the pack has more than %d bytes", int64(e))
	}
	return fmt.Sprintf("the pack has more than %d MiB", int64(e>>20))
}

// copyPack writes the pack and compares it with the checksum at its end.
func copyPack(f *os.File, r io.Reader, limits Limits) error {
	disk := &diskWriter{f: f}
	n, err := io.Copy(disk, io.LimitReader(r, limits.PackBytes+1))
	switch {
	case disk.err != nil:
		return remedy.Wrap(fmt.Errorf("the hub cannot store the pack: %w", shortError(disk.err)), "see that the disk of the hub has room, then push again")
	case err != nil:
		return fmt.Errorf("%w after %d bytes: %w", errCutPack, n, err)
	case n > limits.PackBytes:
		return remedy.Wrap(packTooLargeError(limits.PackBytes), "keep images and other large files out of the repository")
	case n < 32:
		return fmt.Errorf("%w after %d bytes", errCutPack, n)
	}
	hash := sha1.New() //nolint:gosec // git's
	var sum [sha1.Size]byte
	if _, err := io.Copy(hash, io.NewSectionReader(f, 0, n-sha1.Size)); err != nil {
		return fmt.Errorf("read the pack: %w", err)
	}
	if _, err := f.ReadAt(sum[:], n-sha1.Size); err != nil {
		return fmt.Errorf("read the pack: %w", err)
	}
	if !bytes.Equal(hash.Sum(nil), sum[:]) {
		return fmt.Errorf("%w, or was cut after %d bytes", errDamagedPack, n)
	}
	return f.Sync()
}

// diskWriter remembers that it was the disk that failed, and not the network.
type diskWriter struct {
	f   *os.File
	err error
}

func (d *diskWriter) Write(p []byte) (int, error) {
	n, err := d.f.Write(p)
	d.err = err
	return n, err
}

// shortError leaves out the path, which is none of the client's business.
func shortError(err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		return p.Err
	}
	return err
}

// measure adds up what unpacking would cost, without doing it.
func measure(f *os.File, limits Limits) (count int, deltas map[int64]*packfile.ObjectHeader, err error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return 0, nil, err
	}
	scan := packfile.NewScanner(f)
	_, n, err := scan.Header()
	if err != nil {
		return 0, nil, fmt.Errorf("read the pack: %w", err)
	}
	if int64(n) > int64(limits.Objects) {
		return 0, nil, remedy.Wrap(fmt.Errorf("the pack has %d objects, more than %d", n, limits.Objects), "push a repository of manifests, without the history of others")
	}
	total := int64(0)
	deltas = map[int64]*packfile.ObjectHeader{}
	for range n {
		h, err := scan.NextObjectHeader()
		if err != nil {
			return 0, nil, fmt.Errorf("read the pack: %w", err)
		}
		size := h.Length
		if size > limits.ObjectBytes {
			return 0, nil, tooLarge(size, limits)
		}
		head := &headWriter{}
		if _, _, err := scan.NextObject(head); err != nil {
			return 0, nil, fmt.Errorf("read the pack: %w", err)
		}
		if h.Type == plumbing.OFSDeltaObject || h.Type == plumbing.REFDeltaObject {
			deltas[h.Offset] = h
			if size, err = head.target(); err != nil {
				return 0, nil, err
			}
		}
		if size > limits.ObjectBytes {
			return 0, nil, tooLarge(size, limits)
		}
		if total += max(size, h.Length); total > limits.TotalBytes {
			return 0, nil, fmt.Errorf("the pack holds more than %d MiB", limits.TotalBytes>>20)
		}
	}
	return int(n), deltas, nil
}

func tooLarge(size int64, limits Limits) error {
	return remedy.Wrap(fmt.Errorf("a file has %d bytes, more than %d", size, limits.ObjectBytes),
		"keep images and other large files out of the repository; find the file with: %s",
		"git rev-list --objects --all | git cat-file --batch-check='%(objectsize) %(rest)' | sort -n | tail -3")
}

// headWriter keeps the first bytes of an object: in a delta they are the sizes of base and result.
type headWriter struct{ head []byte }

func (h *headWriter) Write(p []byte) (int, error) {
	if room := 20 - len(h.head); room > 0 {
		h.head = append(h.head, p[:min(room, len(p))]...)
	}
	return len(p), nil
}

func (h *headWriter) target() (int64, error) {
	rest := h.head
	var size int64
	for range 2 {
		size = 0
		for shift := 0; ; shift += 7 {
			if len(rest) == 0 || shift > 56 {
				return 0, errors.New("read the pack: a delta makes no sense")
			}
			c := rest[0]
			rest = rest[1:]
			size |= int64(c&0x7f) << shift
			if c&0x80 == 0 {
				break
			}
		}
	}
	return size, nil
}

// index resolves all deltas, hashes all objects, and puts pack and index where git has them.
func (q *quarantine) index(f *os.File, path string) error {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	var writer idxfile.Writer
	parser, err := packfile.NewParser(packfile.NewScanner(f), &writer)
	if err != nil {
		return fmt.Errorf("index the pack: %w", err)
	}
	sum, err := parser.Parse()
	if err != nil {
		return fmt.Errorf("index the pack: %w", err)
	}
	idx, err := writer.Index()
	if err != nil {
		return fmt.Errorf("index the pack: %w", err)
	}
	base := filepath.Join(q.dir, "objects", "pack", "pack-"+sum.String())
	out, err := os.OpenFile(base+".idx", os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("index the pack: %w", err)
	}
	if _, err := idxfile.NewEncoder(out).Encode(idx); err != nil {
		_ = out.Close()
		return fmt.Errorf("index the pack: %w", err)
	}
	if err := errors.Join(out.Sync(), out.Close()); err != nil {
		return fmt.Errorf("index the pack: %w", err)
	}
	return os.Rename(path, base+".pack")
}

// objects are those of the pack.
func (q *quarantine) objects() storer.EncodedObjectStorer { return objectsIn(q.dir) }

// checker walks through what a push brings: all of it must be there, and be what git and file systems can bear.
type checker struct {
	ctx     context.Context //nolint:containedctx // lives for one call
	main    storer.EncodedObjectStorer
	push    storer.EncodedObjectStorer // nil when there is no pack
	limits  Limits
	seen    map[plumbing.Hash]bool
	shallow plumbing.Hash // a commit whose parents need not be there
}

func (s *Server) newChecker(ctx context.Context, repo *repository, push Push, q *quarantine) *checker {
	c := &checker{ctx: ctx, main: repo.objects, limits: s.cfg.Limits, seen: map[plumbing.Hash]bool{}, shallow: push.shallow}
	if q != nil {
		c.push = q.objects()
	}
	return c
}

// maxParsedBytes bounds a commit, tree or tag, even in a pull that allows larger files.
const maxParsedBytes = 8 << 20

var errTooManyEntries = remedy.Wrap(fmt.Errorf("a commit has more than %d files and directories", maxTreeEntries),
	"keep only manifests in the repository")

type pending struct {
	hash  plumbing.Hash
	kind  plumbing.ObjectType
	depth int
	from  string
}

// tip checks everything that a ref's new value reaches and the repository does not have yet.
func (c *checker) tip(u Update) error {
	first := pending{hash: plumbing.NewHash(u.New), kind: plumbing.CommitObject, from: "the push"}
	if strings.HasPrefix(u.Ref, "refs/tags/") {
		first.kind = plumbing.AnyObject
	}
	stack := []pending{first}
	for len(stack) > 0 {
		p := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if c.seen[p.hash] {
			continue
		}
		if len(c.seen)%1000 == 0 && c.ctx.Err() != nil {
			return fmt.Errorf("the push took too long, or was given up: %w", c.ctx.Err())
		}
		c.seen[p.hash] = true
		more, err := c.check(p)
		if err != nil {
			return err
		}
		stack = append(stack, more...)
		// Only the commits of the pack and the entries along one path wait here, but a few deltas make many large trees.
		if len(stack) > c.limits.Objects+maxTreeEntries {
			return errTooManyEntries
		}
	}
	return nil
}

func (c *checker) check(p pending) ([]pending, error) {
	if c.main.HasEncodedObject(p.hash) == nil {
		if p.kind == plumbing.AnyObject || p.kind == plumbing.BlobObject || p.kind == plumbing.TreeObject {
			return nil, nil
		}
		if _, err := c.main.EncodedObject(p.kind, p.hash); err != nil {
			return nil, fmt.Errorf("%s names %s, which is no %s", p.from, p.hash, p.kind)
		}
		return nil, nil
	}
	if c.push == nil {
		return nil, fmt.Errorf("%s names %s, which is not there", p.from, p.hash)
	}
	if p.kind == plumbing.BlobObject {
		// There is enough: unpacking all files once more would cost as much as all else together.
		if c.push.HasEncodedObject(p.hash) != nil {
			return nil, fmt.Errorf("%s names %s %s, which was not sent", p.from, p.kind, p.hash)
		}
		return nil, nil
	}
	o, err := c.push.EncodedObject(p.kind, p.hash)
	if err != nil {
		return nil, fmt.Errorf("%s names %s %s, which was not sent", p.from, p.kind, p.hash)
	}
	if o.Type() != plumbing.BlobObject && o.Size() > maxParsedBytes {
		return nil, remedy.Wrap(fmt.Errorf("%s %s has more than %d MiB", o.Type(), p.hash, maxParsedBytes>>20),
			"remove that object from the history")
	}
	switch o.Type() {
	case plumbing.CommitObject:
		commit, err := object.DecodeCommit(c.push, o)
		if err != nil {
			return nil, fmt.Errorf("read commit %s: %w", p.hash, err)
		}
		more := []pending{{hash: commit.TreeHash, kind: plumbing.TreeObject, from: "commit " + p.hash.String()}}
		if p.hash == c.shallow {
			return more, nil
		}
		for _, parent := range commit.ParentHashes {
			more = append(more, pending{hash: parent, kind: plumbing.CommitObject, from: "commit " + p.hash.String()})
		}
		return more, nil
	case plumbing.TreeObject:
		return c.checkTree(o, p)
	case plumbing.TagObject:
		tag, err := object.DecodeTag(c.push, o)
		if err != nil || p.depth > maxTagChain {
			return nil, fmt.Errorf("read tag %s: makes no sense", p.hash)
		}
		return []pending{{hash: tag.Target, kind: tag.TargetType, depth: p.depth + 1, from: "tag " + p.hash.String()}}, nil
	}
	return nil, nil
}

func (c *checker) checkTree(o plumbing.EncodedObject, p pending) ([]pending, error) {
	if p.depth > c.limits.Depth {
		return nil, remedy.Wrap(fmt.Errorf("folders are nested deeper than %d", c.limits.Depth), "move them up")
	}
	tree, err := object.DecodeTree(c.push, o)
	if err != nil {
		return nil, fmt.Errorf("read folder %s: %w", p.hash, err)
	}
	names := make(map[string]bool, len(tree.Entries))
	var more []pending
	for _, e := range tree.Entries {
		if err := checkName(e.Name); err != nil {
			return nil, err
		}
		if names[e.Name] {
			return nil, fmt.Errorf("the name %q stands twice in a folder", e.Name)
		}
		names[e.Name] = true
		next := pending{hash: e.Hash, depth: p.depth + 1, from: "file " + e.Name}
		switch e.Mode {
		case filemode.Dir:
			next.kind = plumbing.TreeObject
		case filemode.Regular, filemode.Executable, filemode.Deprecated, filemode.Symlink:
			next.kind = plumbing.BlobObject
		case filemode.Submodule:
			continue // a commit of another repository
		default:
			return nil, fmt.Errorf("file %q has mode %s, which git does not know", e.Name, e.Mode)
		}
		more = append(more, next)
	}
	return more, nil
}

// checkName refuses names that would lead somewhere else, or into git's own folder, when somebody checks them out.
func checkName(name string) error {
	lower := strings.ToLower(strings.TrimRight(name, ". "))
	bad := name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\\\x00") || lower == ".git" || lower == "git~1" || len(name) > 255
	for _, r := range name {
		bad = bad || r < ' ' || r == 0x7f || r >= 0x200b && r <= 0x200f || r >= 0x202a && r <= 0x202e || r == 0xfeff
	}
	if bad {
		return remedy.Wrap(fmt.Errorf("%.100q cannot be the name of a file", name), "rename it")
	}
	return nil
}
