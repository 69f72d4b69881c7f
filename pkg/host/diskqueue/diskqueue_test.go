package diskqueue

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

// saturated is the traffic of a disk whose queue a bulk writer keeps full.
func saturated(s size, bytesPerSecond int64) Traffic {
	return Traffic{BytesPerSecond: bytesPerSecond, Depth: float64(s.requests), Wait: time.Duration(s.bytes()) * time.Second / time.Duration(bytesPerSecond)}
}

func TestTheSizeFollowsTheWait(t *testing.T) {
	for _, row := range []struct {
		name       string
		from, want size
		traffic    Traffic
	}{
		{"idle", shortest, shortest, Traffic{}},
		{"a dump on a slow disk", longest, middle, saturated(longest, 40e6)},
		{"still too slow", middle, shortest, saturated(middle, 40e6)},
		{"a dump on a fast disk", longest, longest, saturated(longest, 500e6)},
		{"a fast disk after a stall", shortest, middle, saturated(shortest, 500e6)},
		{"small commits on a disk that is slow to flush", longest, longest, Traffic{BytesPerSecond: 200e3, Depth: 20, Wait: time.Second}},
		{"a hung disk", longest, longest, Traffic{}},
	} {
		if got := row.from.after(row.traffic); got != row.want {
			t.Errorf("%s: got %v, want %v", row.name, got, row.want)
		}
	}
}

func TestTheSizeComesToRestUnderASteadyLoad(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		speed := (1e6 + random.Int64N(1e6)) << random.IntN(13)
		s := []size{longest, middle, shortest}[random.IntN(3)]
		for range 2 {
			s = s.after(saturated(s, speed))
		}
		if traffic := saturated(s, speed); s.after(traffic) != s || (s != shortest && traffic.Wait > longWait) {
			t.Fatalf("at %d bytes a second: %v, in which a request waits %s, and then %v", speed, s, traffic.Wait, s.after(traffic))
		}
	}
}

func TestTheQueuesBelowALogicalVolumeAreResized(t *testing.T) {
	sys := t.TempDir()
	write := func(name, text string) {
		checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(sys, name)), 0o700))
		checktest.NoError(t, os.WriteFile(filepath.Join(sys, name), []byte(text), 0o600))
	}
	for _, name := range []string{"sda/mq/0", "sda/sda2/partition", "sda/queue/nr_requests", "sda/queue/max_sectors_kb", "sdb/mq/0", "dm-0/slaves/.keep", "dm-1/mq/0", "dm-1/slaves/.keep"} {
		write("block/"+name, "")
	}
	for link, target := range map[string]string{"dm-0/slaves/sda2": "../../sda/sda2", "dm-0/slaves/dm-1": "../../dm-1", "dm-1/slaves/sdb": "../../sdb"} {
		checktest.NoError(t, os.Symlink(target, filepath.Join(sys, "block", link)))
	}
	sda := Device{sys, "sda"}
	if got := (Device{sys, "dm-0"}).queues(); !slices.Equal(got, []Device{{sys, "dm-1"}, sda}) {
		t.Errorf("queues: %v", got)
	}

	k, q := New(nil, slog.New(slog.DiscardHandler)), &queue{size: longest, last: Counters{At: time.Now().Add(-time.Second)}}
	write("block/sda/stat", "0 0 0 0 320 0 81920 32000 32 1000 32000 0 0 0 0 0 0\n")
	k.adapt(sda, q)
	read := func(name string) string {
		return strings.TrimSpace(string(checktest.Must(os.ReadFile(sda.path("queue", name)))))
	}
	if got := read("nr_requests"); got != "8" || !k.Bulk() {
		t.Errorf("%s requests; bulk: %t", got, k.Bulk())
	}
}
