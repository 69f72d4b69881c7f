package recorder

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// SaveKeys is Save for keys of a datastore. It writes one JSON object, with a line for each key. A value that is a JSON
// object or array stands there as it is, and any other in base64.
func SaveKeys(t testing.TB, name string, values map[string][]byte) {
	t.Helper()
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		if !json.Valid(value) || !bytes.ContainsAny(value[:1], "{[") {
			value = Value(json.Marshal(value))(t)
		}
		lines = append(lines, fmt.Sprintf("%q: %s", key, value))
	}
	Save(t, name, []byte("{\n"+strings.Join(lines, ",\n")+"\n}\n"))
}

// KV is the fleet agent's view of a datastore, in which every write succeeds.
type KV map[string][]byte

// Get returns the revision 1 for a key that exists.
func (kv KV) Get(_ context.Context, key string) ([]byte, int64, error) {
	if kv[key] == nil {
		return nil, 0, nil
	}
	return kv[key], 1, nil
}

// Put ignores the revision.
func (kv KV) Put(_ context.Context, key string, value []byte, _ int64) (bool, error) {
	kv[key] = value
	return true, nil
}

// Delete removes a key.
func (kv KV) Delete(_ context.Context, key string) error {
	delete(kv, key)
	return nil
}

// List returns the keys with a prefix, in order.
func (kv KV) List(_ context.Context, prefix string) ([]string, error) {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(kv)), func(key string) bool { return !strings.HasPrefix(key, prefix) }), nil
}
