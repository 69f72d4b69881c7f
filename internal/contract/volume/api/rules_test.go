package api_test

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func TestCheckID(t *testing.T) {
	for id, ok := range map[string]bool{
		"pvc-1.a_B": true, strings.Repeat("a", 128): true,
		strings.Repeat("a", 129): false, "": false, "..": false, "-a": false, "a/b": false, "a b": false, "a\x00": false, "ä": false,
	} {
		if err := api.CheckID(id); (err == nil) != ok || (err != nil && !errors.Is(err, api.ErrInvalid)) {
			t.Errorf("%q: %v", id, err)
		}
	}
}

func TestRoundSize(t *testing.T) {
	for request, want := range map[int64]int64{
		0: 16 << 20, 1: 16 << 20, 1e9: 954 << 20, 1 << 30: 1 << 30, 1 << 40: 1 << 40, 1<<40 + 1: 0, -1: 0, math.MaxInt64: 0,
	} {
		if got, err := api.RoundSize(request); got != want || (want == 0) != errors.Is(err, api.ErrSize) {
			t.Errorf("%d: got %d, %v", request, got, err)
		}
	}
}

func TestParseParameters(t *testing.T) {
	for _, row := range []struct {
		name, value string
		one, ok     bool
	}{
		{"minimumCopies", "1", true, true}, {"minimumCopies", "2", false, true}, {"csi.storage.k8s.io/fstype", "ext4", false, true},
		{"copies", "1", false, true}, {"copies", "3", false, true}, {"copies", "2", false, false},
		{"minimumCopies", "3", false, false}, {"minimumcopies", "1", false, false}, {"csi.storage.k8s.io/fstype", "xfs", false, false},
	} {
		if p, err := api.ParseParameters(map[string]string{row.name: row.value}); p.AllowOneCopy != row.one || (err == nil) != row.ok {
			t.Errorf("%s: %s gives %v, %v", row.name, row.value, p, err)
		}
	}
}
