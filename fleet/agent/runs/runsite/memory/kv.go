// Package memory is the datastore of a simulated site.
package memory

import (
	"context"
	"strings"
	"sync"
)

// KV implements runsite.KV. The zero value is empty.
type KV struct {
	mu       sync.Mutex
	values   map[string]value
	revision int64
}

type value struct {
	data     []byte
	revision int64
}

// Get implements runsite.KV.
func (m *KV) Get(_ context.Context, key string) ([]byte, int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values[key].data, m.values[key].revision, nil
}

// Put implements runsite.KV.
func (m *KV) Put(_ context.Context, key string, data []byte, revision int64) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if revision >= 0 && m.values[key].revision != revision {
		return false, nil
	}
	if m.values == nil {
		m.values = map[string]value{}
	}
	m.revision++
	m.values[key] = value{data, m.revision}
	return true, nil
}

// Delete implements runsite.KV.
func (m *KV) Delete(_ context.Context, key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, key)
	return nil
}

// List implements runsite.KV.
func (m *KV) List(_ context.Context, prefix string) (keys []string, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := range m.values {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
