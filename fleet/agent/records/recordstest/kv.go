// Package recordstest provides an in-memory datastore.
package recordstest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// KV is a datastore that can refuse.
type KV struct {
	mu     sync.Mutex
	Values map[string][]byte
	revs   map[string]int64
	rev    int64
	Writes int // that are still taken; negative: all
}

func (m *KV) Get(_ context.Context, key string) ([]byte, int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.Values[key]), m.revs[key], nil
}

func (m *KV) Put(_ context.Context, key string, value []byte, revision int64) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Writes == 0 {
		return false, context.DeadlineExceeded
	}
	m.Writes--
	if len(value) > 512<<10 {
		return false, fmt.Errorf("%s has %d bytes", key, len(value))
	}
	if revision >= 0 && m.revs[key] != revision {
		return false, nil
	}
	m.rev++
	m.Values[key], m.revs[key] = bytes.Clone(value), m.rev
	return true, nil
}

func (m *KV) Delete(_ context.Context, key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.Values, key)
	delete(m.revs, key)
	return nil
}

func (m *KV) List(_ context.Context, prefix string) (keys []string, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.Values {
		if strings.HasPrefix(k, prefix) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

func NewKV() *KV {
	return &KV{Values: map[string][]byte{}, revs: map[string]int64{}, Writes: -1}
}

// Holding returns a datastore with these keys. It removes the prefix that they have in a site's datastore.
func Holding(values map[string][]byte) *KV {
	m := NewKV()
	for key, value := range values {
		key = strings.TrimPrefix(key, "/atoll/fleet/")
		m.rev++
		m.Values[key], m.revs[key] = value, m.rev
	}
	return m
}
