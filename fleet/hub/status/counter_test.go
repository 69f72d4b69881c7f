package status

import (
	"errors"
	"maps"
	"testing"
)

func TestUpdateWritesWhatDiffers(t *testing.T) {
	stored := map[string]int{"same": 3, "changed": 1, "no sites": 2}
	counted := map[string]int{"same": 3, "changed": 4, "new": 5}
	if err := update(stored, counted, func(string, int) error { return errors.New("no API") }); err == nil {
		t.Fatal("a failed write is not reported")
	}
	written := map[string]int{}
	err := update(stored, counted, func(name string, n int) error {
		if _, twice := written[name]; twice {
			t.Errorf("%s is written twice", name)
		}
		written[name] = n
		return nil
	})
	if want := map[string]int{"changed": 4, "no sites": 0, "new": 5}; err != nil || !maps.Equal(written, want) {
		t.Errorf("written: %v, %v; want %v", written, err, want)
	}
	if !maps.Equal(stored, counted) {
		t.Errorf("stored afterwards: %v, want %v", stored, counted)
	}
}
