package repository

import (
	"os"
	"path/filepath"
	"sync"
)

// cache keeps manifests and the heads of packs, still encrypted, so that a backup downloads nothing but a listing.
// Entries are authenticated whenever they are used, so files need not be synced. Without a directory, or when the disk
// is full, entries are kept in memory.
type cache struct {
	dir string

	mu     sync.Mutex
	memory map[string][]byte
}

func (c *cache) get(name string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if data, ok := c.memory[name]; ok || c.dir == "" {
		return data
	}
	data, _ := os.ReadFile(filepath.Join(c.dir, name)) // a miss is fetched again
	return data
}

func (c *cache) put(name string, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.memory, name)
	if c.dir != "" && os.MkdirAll(c.dir, 0o700) == nil && os.WriteFile(filepath.Join(c.dir, name), data, 0o600) == nil {
		return
	}
	if c.memory == nil {
		c.memory = map[string][]byte{}
	}
	c.memory[name] = append([]byte(nil), data...)
}

// retain drops the entries of objects that the destination no longer has.
func (c *cache) retain(objects map[string]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range c.memory {
		if _, ok := objects[name]; !ok {
			delete(c.memory, name)
		}
	}
	entries, _ := os.ReadDir(c.dir) // leftovers cost only space, and the next round tries again
	for _, entry := range entries {
		if _, ok := objects[entry.Name()]; !ok {
			_ = os.Remove(filepath.Join(c.dir, entry.Name()))
		}
	}
}
