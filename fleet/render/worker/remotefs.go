package worker

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
)

// A call for each of thousands of site files would double the time of a push, so a call also covers the next entries
// of the same directory.
const (
	aheadEntries = 128
	aheadBytes   = 64 << 10
	cacheBytes   = 16 << 20
)

// remoteFS is a file system of the parent.
type remoteFS struct {
	session *Session
	at      address
	server  fileServer

	mu          sync.Mutex
	cache       map[fileKey]fileReply
	cachedBytes int
}

type fileKey struct {
	op   fileOp
	name string
}

func newRemoteFS(s *Session, at address, server fileServer) *remoteFS {
	return &remoteFS{session: s, at: at, server: server, cache: map[fileKey]fileReply{}}
}

func (r *remoteFS) ask(op fileOp, name string) fileReply {
	if !fs.ValidPath(name) {
		return fileReply{err: &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if reply, ok := r.cache[fileKey{op, name}]; ok {
		return reply
	}
	dir, names := path.Dir(name), []string{name}
	siblings := r.cache[fileKey{opReadDir, dir}].infos
	i, listed := slices.BinarySearchFunc(siblings, path.Base(name), func(e fileInfo, name string) int { return strings.Compare(e.name, name) })
	if listed && op == opStat && siblings[i].mode&fs.ModeSymlink == 0 {
		return fileReply{infos: siblings[i : i+1]}
	} else if listed {
		names = append(names, r.ahead(op, dir, siblings[i+1:])...)
	}
	if r.cachedBytes > cacheBytes {
		maps.DeleteFunc(r.cache, func(key fileKey, _ fileReply) bool { return key.op == opReadFile })
		r.cachedBytes = 0
	}
	replies := r.server(op, names)
	for n, reply := range replies {
		r.cache[fileKey{op, names[n]}] = reply
		r.cachedBytes += len(reply.data)
	}
	return replies[0]
}

// ahead returns the paths of the entries that a walk will probably ask for next.
func (r *remoteFS) ahead(op fileOp, dir string, next []fileInfo) (names []string) {
	if op == opReadFile && len(next) < 8 { // beside an app.yaml are a few manifests, which loading does not read
		return nil
	}
	var size int64
	for _, e := range next[:min(len(next), aheadEntries)] {
		name := path.Join(dir, e.name)
		_, cached := r.cache[fileKey{op, name}]
		if !cached && ((op == opReadDir && e.IsDir()) || (op == opReadFile && e.mode.IsRegular() && size+e.size <= aheadBytes)) {
			names, size = append(names, name), size+e.size
		}
	}
	return names
}

func (r fileReply) info() (fs.FileInfo, error) {
	if r.err != nil {
		return nil, r.err
	}
	return r.infos[0], nil
}

func (r *remoteFS) Stat(name string) (fs.FileInfo, error)  { return r.ask(opStat, name).info() }
func (r *remoteFS) Lstat(name string) (fs.FileInfo, error) { return r.ask(opLstat, name).info() }

func (r *remoteFS) ReadLink(name string) (string, error) {
	reply := r.ask(opReadLink, name)
	return string(reply.data), reply.err
}

func (r *remoteFS) ReadFile(name string) ([]byte, error) {
	if r.session.OnRead != nil {
		r.session.OnRead(name)
	}
	reply := r.ask(opReadFile, name)
	return bytes.Clone(reply.data), reply.err
}

func (r *remoteFS) ReadDir(name string) ([]fs.DirEntry, error) {
	reply := r.ask(opReadDir, name)
	entries := make([]fs.DirEntry, len(reply.infos))
	for i, info := range reply.infos {
		entries[i] = fs.FileInfoToDirEntry(info)
	}
	return entries, reply.err
}

func (r *remoteFS) Open(name string) (fs.File, error) {
	info, err := r.Stat(name)
	if err != nil {
		return nil, err
	}
	f := &openFile{files: r, name: name, info: info}
	if info.IsDir() {
		f.entries, err = r.ReadDir(name)
	}
	return f, err
}

// openFile fetches its content at the first Read, because a file may be opened only to learn that it is too large.
type openFile struct {
	files   *remoteFS
	name    string
	info    fs.FileInfo
	content *bytes.Reader
	entries []fs.DirEntry // not returned yet
}

func (f *openFile) Stat() (fs.FileInfo, error) { return f.info, nil }
func (f *openFile) Close() error               { return nil }

func (f *openFile) Read(p []byte) (int, error) {
	if f.content == nil {
		data, err := f.files.ReadFile(f.name)
		if err != nil {
			return 0, err
		}
		f.content = bytes.NewReader(data)
	}
	return f.content.Read(p)
}

func (f *openFile) ReadDir(n int) ([]fs.DirEntry, error) {
	next := f.entries
	switch {
	case !f.info.IsDir():
		return f.files.ReadDir(f.name) // for the parent's error
	case n > 0 && len(next) == 0:
		return nil, io.EOF
	case n > 0:
		next = next[:min(n, len(next))]
	}
	f.entries = f.entries[len(next):]
	return next, nil
}
