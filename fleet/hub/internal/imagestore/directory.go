package imagestore

// NewDirectory returns the Backend in a directory. The files that its Put takes must be on the same file system.
func NewDirectory(path string) Backend { return directory(path) }
