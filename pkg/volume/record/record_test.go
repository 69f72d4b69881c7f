package record_test

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/record"
)

type (
	marks = record.Marks
	found = map[string]record.Marks
)

// degraded has current copies on a and b, and a stale one on c.
func degraded() record.Record {
	return record.Record{
		ID: "sales", Generation: 9, Size: 1 << 20, Owner: "a", Writer: "w", Epoch: 6, Stamp: 5,
		Nodes: []string{"a", "b", "c"}, Current: []string{"a", "b"},
	}
}

func stamped(epoch uint64) marks { return marks{Promised: epoch, Stamp: epoch} }

func TestSources(t *testing.T) {
	unused, err := record.New("sales", 1, "a", []string{"c", "b", "a"}, false)
	if err != nil {
		t.Fatal(err)
	}
	restored := degraded().Restored()
	for _, c := range []struct {
		name          string
		record        record.Record
		found         found
		want, missing []string
	}{
		{"a current copy", degraded(), found{"b": stamped(5), "c": stamped(3)}, []string{"b"}, nil},
		{"only a stale copy", degraded(), found{"c": stamped(3)}, nil, []string{"a", "b"}},
		{"a blank disk under a current name", degraded(), found{"b": {}, "c": stamped(3)}, nil, []string{"a"}},
		{"an old disk under a current name", degraded(), found{"b": stamped(4)}, nil, []string{"a"}},
		{"all current copies blank", degraded(), found{"a": {}, "b": {}, "c": stamped(3)}, nil, nil},
		{"a new volume", unused, found{"a": {}, "c": {}}, []string{"a", "c"}, nil},
		{"a copy is newer than the record", degraded(), found{"b": stamped(5), "c": stamped(8)}, nil, []string{"a"}},
		{"restored, one node away", restored, found{"a": stamped(5), "b": stamped(5)}, nil, []string{"c"}},
		{"restored, all answer", restored, found{"a": stamped(5), "b": stamped(9), "c": stamped(9)}, []string{"b", "c"}, nil},
		{"restored onto blank nodes", restored, found{"a": {}, "b": {}, "c": {Promised: 9, Partial: true}}, nil, nil},
	} {
		got, err := c.record.Sources(c.found)
		missing, refused := errors.AsType[*record.MissingError](err)
		if !slices.Equal(got, c.want) || refused != (c.want == nil) || (refused && !slices.Equal(missing.Nodes, c.missing)) {
			t.Errorf("%s: %q, %v", c.name, got, err)
		}
	}
}

func TestRecover(t *testing.T) {
	for _, c := range []struct {
		name, survivor string
		marks          marks
		want           record.Survival
	}{
		{"current", "b", stamped(5), record.Complete},
		{"current, while a new owner made it equal", "b", marks{Promised: 6, Stamp: 5, Partial: true}, record.Complete},
		{"stale", "c", stamped(3), record.Behind},
		{"filled but never confirmed", "c", marks{Promised: 6}, record.Behind},
		{"in the middle of a resync", "c", marks{Promised: 6, Stamp: 3, Partial: true}, record.Damaged},
		{"blank under a current name", "b", marks{}, record.Lost},
		{"not placed", "d", stamped(3), record.Lost},
	} {
		r, got := degraded().Recover(c.survivor, c.marks)
		if got != c.want || r.Validate() != nil {
			t.Errorf("%s: %s, %v", c.name, got, r.Validate())
		}
		if got == record.Damaged || got == record.Lost {
			if !r.Equal(degraded()) {
				t.Errorf("%s: the record changed to %+v", c.name, r)
			}
			continue
		}
		if sources, err := r.Sources(found{c.survivor: c.marks}); err != nil || r.Owner != sources[0] || r.MinCopies() != 1 {
			t.Errorf("%s: the survivor cannot open %+v: %v", c.name, r, err)
		}
		if again, _ := r.Recover(c.survivor, c.marks); !again.Equal(r) {
			t.Errorf("%s: a second recovery changed %+v to %+v", c.name, r, again)
		}
	}
}

func TestTheLastCurrentCopyStays(t *testing.T) {
	r, err := degraded().Unplace("a")
	if err != nil || r.MinCopies() != 2 {
		t.Fatalf("%+v, %v", r, err)
	}
	if _, err := r.Unplace("b"); !errors.Is(err, record.ErrLastCopy) {
		t.Errorf("unplacing the last current copy: %v", err)
	}
	if _, err := r.Confirm([]string{"b"}, time.Now()); err == nil {
		t.Error("one of two copies was confirmed alone")
	}
	if r, err = r.Unplace("c"); err != nil || r.MinCopies() != 1 {
		t.Errorf("with one copy placed: %+v, %v", r, err)
	}
}

func TestInvalidRecords(t *testing.T) {
	for name, spoil := range map[string]func(*record.Record){
		"no ID":                  func(r *record.Record) { r.ID = "" },
		"no owner":               func(r *record.Record) { r.Owner = "" },
		"odd size":               func(r *record.Record) { r.Size++ },
		"too large":              func(r *record.Record) { r.Size = 2 * record.MaxSize },
		"two copies on one node": func(r *record.Record) { r.Nodes[2] = "a" },
		"current but not placed": func(r *record.Record) { r.Current[0] = "d" },
		"current without stamp":  func(r *record.Record) { r.Stamp = 0 },
		"stamp above epoch":      func(r *record.Record) { r.Stamp = 7 },
	} {
		r := degraded()
		if spoil(&r); r.Validate() == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// A field that Equal overlooks would let a swap undo a change of it.
func TestEqualSeesEveryField(t *testing.T) {
	full := degraded()
	full.Single, full.AllowAlone, full.Unverified, full.Formatted, full.Scrubbed = true, true, true, true, 1
	for i := range reflect.TypeOf(full).NumField() {
		other := full
		if reflect.ValueOf(&other).Elem().Field(i).SetZero(); other.Equal(full) {
			t.Errorf("Equal ignores %s", reflect.TypeOf(full).Field(i).Name)
		}
	}
	const stored = `{"id":"sales","generation":9,"size":1048576,"owner":"a","writer":"w","epoch":6,"nodes":["a","b","c"],` +
		`"current":["a","b"],"stamp":5,"single":true,"allowAlone":true,"unverified":true,"formatted":true,"scrubbed":1}`
	var decoded record.Record
	if err := json.Unmarshal([]byte(stored), &decoded); err != nil || !decoded.Equal(full) {
		t.Errorf("the stored form reads as %+v, %v", decoded, err)
	}
}
