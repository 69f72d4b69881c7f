package route

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Limits of a table.
const (
	MaxBytes     = 32 << 20 // of the JSON form
	MaxListeners = 250      // the kernel passes at most 253 sockets in one message
)

// Marshal returns the JSON form of a table. Equal tables have equal JSON forms.
func Marshal(t Table) ([]byte, error) {
	t.Version = Version
	data, err := json.Marshal(t)
	if err != nil {
		return nil, fmt.Errorf("encode the route table: %w", err)
	}
	if err := checkLimits(len(data), len(t.Listeners)); err != nil {
		return nil, err
	}
	return data, nil
}

// Parse reads the JSON form of a table. Unknown fields are an error: a table that a newer release has stored may restrict
// access in a way that this release would otherwise drop. Parse does not validate rules and certificates.
func Parse(data []byte) (Table, error) {
	if err := checkLimits(len(data), 0); err != nil {
		return Table{}, err
	}
	var marker struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(data, &marker); err != nil {
		return Table{}, fmt.Errorf("decode the route table: %w", err)
	}
	if marker.Version != Version {
		return Table{}, fmt.Errorf("the route table has version %d, and this release reads version %d", marker.Version, Version)
	}
	var t Table
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&t); err != nil {
		return Table{}, fmt.Errorf("decode the route table: %w", err)
	}
	if err := checkLimits(len(data), len(t.Listeners)); err != nil {
		return Table{}, err
	}
	return t, nil
}

func checkLimits(sizeBytes, listeners int) error {
	if sizeBytes > MaxBytes {
		return fmt.Errorf("the route table has %d bytes, and the limit is %d", sizeBytes, MaxBytes)
	}
	if listeners > MaxListeners {
		return fmt.Errorf("the route table has %d listeners, and the limit is %d", listeners, MaxListeners)
	}
	return nil
}
