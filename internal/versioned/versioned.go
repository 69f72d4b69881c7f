// Package versioned marks stored JSON records with the version of their format.
//
// The marker is the member "format" of an object, or of each object in an array. A record without it is version 1,
// which is what the first release wrote; that release ignores the marker, so a rollback can read what is written here.
// A new field needs no new version. Raise the version when an older reader would misunderstand the record, or lose
// something by writing it back. Callers must not treat ErrNewer as damage: the record stays as it is.
package versioned

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrNewer is returned for a record of a format that this binary does not know.
var ErrNewer = errors.New("written by a newer version of atoll")

// Format is the newest version of one kind of record that this binary reads, and the version that it writes.
type Format int

// Marshal encodes v with the marker. v must encode as an object, or as an array of objects.
func (f Format) Marshal(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if data[0] == '{' {
		return f.mark(data), nil
	}
	var items []json.RawMessage
	if err := json.Unmarshal(data, &items); err != nil {
		return nil, fmt.Errorf("mark the format of a %T: %w", v, err)
	}
	for i, item := range items {
		if item[0] != '{' {
			return nil, fmt.Errorf("mark the format of a %T: element %d is not an object", v, i)
		}
		items[i] = f.mark(item)
	}
	return json.Marshal(items)
}

func (f Format) mark(object []byte) []byte {
	marked := fmt.Appendf(nil, `{"format":%d`, f)
	if string(object) != "{}" {
		marked = append(marked, ',')
	}
	return append(marked, object[1:]...)
}

// MarshalIndent is Marshal for files that people may read.
func (f Format) MarshalIndent(v any) ([]byte, error) {
	data, err := f.Marshal(v)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = json.Indent(&out, data, "", "  ")
	return out.Bytes(), err
}

// Check returns ErrNewer, with a remedy, for a record of a newer format. Call it before decoding, because such a record
// may not decode at all. Damaged and empty records pass: the caller's decoder reports them.
func (f Format) Check(name string, data []byte) error {
	type marker struct{ Format Format }
	markers := make([]marker, 1)
	if json.Unmarshal(data, &markers[0]) != nil && json.Unmarshal(data, &markers) != nil {
		return nil
	}
	for _, m := range markers {
		if m.Format > f {
			return remedy.Wrap(fmt.Errorf("%s was %w: it has format %d, and this binary reads up to format %d",
				name, ErrNewer, m.Format, f), "install the newer version of atoll again; the record has not been changed")
		}
	}
	return nil
}

// CheckFile is Check for a file that is about to be read or replaced. A file that is missing or unreadable passes.
func (f Format) CheckFile(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	return f.Check(path, data)
}
