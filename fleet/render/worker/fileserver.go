package worker

import (
	"io/fs"
	"time"
)

type fileOp int

const (
	opStat fileOp = iota
	opLstat
	opReadLink
	opReadDir
	opReadFile
)

// fileServer applies an operation to files of the parent.
type fileServer func(op fileOp, names []string) []fileReply

type fileReply struct {
	infos []fileInfo // of the file, or of a directory's entries
	data  []byte
	err   error
}

func serveFiles(files fs.FS) fileServer {
	return func(op fileOp, names []string) []fileReply {
		replies := make([]fileReply, len(names))
		for i, name := range names {
			replies[i].fill(files, op, name)
		}
		return replies
	}
}

func (r *fileReply) fill(files fs.FS, op fileOp, name string) {
	switch op {
	case opStat:
		r.add(fs.Stat(files, name))
	case opLstat:
		r.add(fs.Lstat(files, name))
	case opReadLink:
		target, err := fs.ReadLink(files, name)
		r.data, r.err = []byte(target), err
	case opReadDir:
		var entries []fs.DirEntry
		entries, r.err = fs.ReadDir(files, name)
		for _, e := range entries {
			r.add(e.Info())
		}
	case opReadFile:
		r.data, r.err = fs.ReadFile(files, name)
	}
}

func (r *fileReply) add(info fs.FileInfo, err error) {
	if err != nil {
		r.err = err
		return
	}
	r.infos = append(r.infos, fileInfo{info.Name(), info.Size(), info.Mode()})
}

type fileInfo struct {
	name string
	size int64
	mode fs.FileMode
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return time.Time{} }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return nil }
