package placement_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/placement"
)

const mib = 1 << 20

func TestFirstSize(t *testing.T) {
	for _, row := range []struct {
		name, servers        string
		request, least, want int64
	}{
		{"a small request", "n1 n2 n3", 16 * mib, 0, size},
		{"a request that fits", "n1 n2 n3", 2 * size, 0, 2 * size},
		{"a request that would leave nothing for others", "n1 n2 n3", 8 * size, 0, 2560 * mib},
		{"the fullest server counts", "n1 n2 n3:full", size, 0, 255 * mib},
		{"unless it gets no copy", "n1 n2 n3:full n4", size, 0, size},
		{"a backup must fit", "n1", 16 * mib, 8*size + 1, 8*size + mib},
	} {
		if got := placement.FirstSize(api.Spec{SizeBytes: row.request, LeastBytes: row.least}, site(row.servers)); got != row.want {
			t.Errorf("%s: %d MiB, want %d", row.name, got/mib, row.want/mib)
		}
	}
}

func TestNextSize(t *testing.T) {
	for _, row := range []struct {
		name, servers string
		usage         api.Usage
		want          int64
	}{
		{"not measured", "n1 n2 n3", api.Usage{}, size},
		{"half full", "n1 n2 n3", api.Usage{UsedBytes: 512 * mib}, size},
		{"two thirds full", "n1 n2 n3", api.Usage{UsedBytes: 700 * mib}, 1400 * mib},
		{"many small files", "n1 n2 n3", api.Usage{UsedBytes: 200 * mib, TotalInodes: 65536, FreeInodes: 16384}, 1536 * mib},
		{"a server is short of room", "n1 n2:full n3", api.Usage{UsedBytes: size}, 2*size - mib},
	} {
		if got := placement.NextSize(volume("n1", "n1 n2 n3", "n1 n2 n3"), row.usage, site(row.servers)); got != row.want {
			t.Errorf("%s: %d MiB, want %d", row.name, got/mib, row.want/mib)
		}
	}
	if got := placement.NextSize(volume("n1", "n1", "n1"), api.Usage{UsedBytes: size}, placement.Servers{{Name: "n1", Answers: true, RoomBytes: -1}}); got != size {
		t.Errorf("without room: %d MiB", got/mib)
	}
}

func TestCanSpread(t *testing.T) {
	for servers, want := range map[string]bool{
		"n1 n2": false, "n1 n2 n3": true, "n1:full n2 n3": true, "n1 n2:full n3": false, "n1 n2:out n3": false, "n1 n2:out n3 n4": true,
	} {
		if got := placement.CanSpread(volume("n1", "n1", "n1"), site(servers)); got != want {
			t.Errorf("%s: %t", servers, got)
		}
	}
}
