package report

import "testing"

func TestAFileSystemIsCountedOnce(t *testing.T) {
	dir, seen := t.TempDir(), map[uint64]bool{}
	if _, err := diskUsage(dir, seen); err != nil || len(seen) != 1 {
		t.Fatalf("saw %v: %v", seen, err)
	}
	for _, other := range []string{dir + "/..", dir + "/missing"} {
		if percent, err := diskUsage(other, seen); percent != 0 || err != nil {
			t.Errorf("%s: %d, %v", other, percent, err)
		}
	}
}

func TestDiskPercent(t *testing.T) {
	for _, row := range []struct {
		name                  string
		published, used, want int
	}{
		{"room at the start", -1, 40, 0},
		{"growth with room", 0, 79, 0},
		{"filling", 0, 80, 80},
		{"steady at the edge", 80, 79, 80},
		{"growth", 89, 91, 91},
		{"cleaned up", 91, 60, 0},
	} {
		if got := diskPercent(row.published, row.used); got != row.want {
			t.Errorf("%s: %d, want %d", row.name, got, row.want)
		}
	}
}
