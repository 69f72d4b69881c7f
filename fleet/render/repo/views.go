package repo

import "io/fs"

// FileViews returns a sample of each type that Load wraps around the caller's files, for code that copies a Fleet to
// another process.
func FileViews() []fs.FS { return []fs.FS{&linkedFS{}, subFS{}} }
