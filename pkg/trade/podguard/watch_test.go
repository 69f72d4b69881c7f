package podguard

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/pkg/host/diskqueue"
)

const mib = 1 << 20

// drive flushes slowly while it is asked for more than its capacity, or if it is sick.
type drive struct {
	capacity, others int64 // bytes per second
	wanted           rates
	sick             bool

	mu       sync.Mutex
	counters diskqueue.Counters
	totals   map[types.UID]int64
	limits   rates
	slowed   map[string]bool
	slow     int // flushes
}

func (*drive) Name() string { return "sda" }

func (d *drive) demand() (total int64, pods rates) {
	total, pods = d.others, maps.Clone(d.wanted)
	for pod := range pods {
		if limit := d.limits[pod]; limit > 0 {
			pods[pod] = min(pods[pod], limit)
		}
		total += pods[pod]
	}
	return total, pods
}

func (d *drive) Counters() diskqueue.Counters {
	d.mu.Lock()
	defer d.mu.Unlock()
	total, pods := d.demand()
	for pod, rate := range pods {
		d.totals[pod] += rate
	}
	d.counters.At = time.Now()
	d.counters.Bytes += min(total, d.capacity)
	d.counters.Busy += time.Duration(min(total, d.capacity)) * time.Second / time.Duration(d.capacity)
	return d.counters
}

func (d *drive) flush() {
	d.mu.Lock()
	total, _ := d.demand()
	slow := d.sick || total > d.capacity
	if slow {
		d.slow++
	}
	d.mu.Unlock()
	if slow {
		time.Sleep(2 * slowFlush)
	}
}

func (d *drive) written() map[types.UID]int64 { return maps.Clone(d.totals) }

func (d *drive) limit(pod types.UID, limit int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.limits[pod] = limit; limit > 0 {
		d.slowed[string(pod)] = true
	}
	return nil
}

func TestAPodThatSaturatesADiskIsSlowedAndNeverEvicted(t *testing.T) {
	const disk, flood = 40 * mib, 400 * mib
	for _, row := range []struct {
		name          string
		disk          *drive
		dbLabel       string
		slowed, named string
	}{
		{"an ordinary pod", &drive{capacity: disk, wanted: rates{"signage": flood, "db": 2 * mib}}, "true", "signage", ""},
		{"a Job with a volume, in a shop without labels", &drive{capacity: disk, wanted: rates{"dump": flood}}, "", "dump", ""},
		{"two writers", &drive{capacity: disk, wanted: rates{"dump": flood, "signage": flood}}, "true", "dump signage", ""},
		{"a disk that keeps up", &drive{capacity: flood, wanted: rates{"signage": flood}}, "true", "", ""},
		{"a sick disk", &drive{capacity: mib, sick: true, wanted: rates{"signage": 2 * mib}}, "true", "", ""},
		{"an image is unpacked", &drive{capacity: disk, others: flood, wanted: rates{"signage": 4 * mib}}, "true", "", ""},
		{"the database", &drive{capacity: disk, wanted: rates{"db": flood, "signage": 4 * mib}}, "true", "", "db"},
		{"an unlabelled pod with data", &drive{capacity: disk, wanted: rates{"recorder": flood}}, "true", "", "recorder"},
		{"a shop without labels", &drive{capacity: disk, wanted: rates{"signage": flood}}, "", "", "signage"},
		{"labelled as not needed", &drive{capacity: disk, wanted: rates{"db": flood}}, "false", "db", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			recorder, dump := pod("recorder", "r", ""), pod("dump", "j", "")
			recorder.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{}}}}
			dump.Spec.Volumes, dump.OwnerReferences[0].Kind = recorder.Spec.Volumes, "Job"
			n, d := &node{}, row.disk
			d.totals, d.limits, d.slowed = map[types.UID]int64{}, rates{}, map[string]bool{}
			g := guard(t, n, pod("db", "d", row.dbLabel), pod("signage", "s", ""), recorder, dump)
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
			defer cancel()
			g.watchDisk(ctx, d)
			g.publish(t.Context())
			time.Sleep(time.Second) // the last flush ends
			text := checktest.Must(g.nodes.Get("n1")).Annotations[fault.DiskOverload]
			named, _, _ := strings.Cut(strings.TrimPrefix(text, "pod shop/"), " ")
			slowed := strings.Join(slices.Sorted(maps.Keys(d.slowed)), " ")
			if slowed != row.slowed || named != row.named || len(n.evicted) > 0 {
				t.Errorf("%s: slowed %q, evicted %q, published %q", row.name, slowed, n.evicted, text)
			}
			if slowed != "" && (d.slow > 20 || d.counters.Bytes < 60*d.capacity) {
				t.Errorf("%s: %d slow flushes, and the disk moved %d MiB", row.name, d.slow, d.counters.Bytes/mib)
			}
			if slices.Max(append(slices.Collect(maps.Values(d.limits)), 0)) > 0 {
				t.Errorf("%s: limits outlast the guard: %v", row.name, d.limits)
			}
		})
	}
}

func TestAWriterExcusesASickDiskOnlyWhileSlowingItMayHelp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &drive{capacity: 40 * mib, others: 30 * mib, sick: true, wanted: rates{"signage": 400 * mib}}
		d.totals, d.limits, d.slowed = map[types.UID]int64{}, rates{}, map[string]bool{}
		g := guard(t, &node{}, pod("db", "d", "true"), pod("signage", "s", ""))
		ctx, cancel := context.WithCancel(t.Context())
		go g.watchDisk(ctx, d)
		time.Sleep(3 * time.Second)
		excused := g.Relieving()
		time.Sleep(longestRelief + reliefLingers)
		if !excused || g.Relieving() {
			t.Errorf("excused at first: %t; in the end: %t", excused, g.Relieving())
		}
		cancel()
		time.Sleep(time.Second) // the last flush ends
	})
}

func TestOnlyWritesToTheGuardedDiskCountUnderBothCgroupVersions(t *testing.T) {
	const uid = "0f1e2d3c-0000-4000-8000-0123456789ab"
	for _, row := range []struct{ dir, stat, text, limit, want string }{
		{"blkio/kubepods/besteffort/pod" + uid, statV1, "179:0 Read 1\n179:0 Write 300\n179:16 Write 9\nTotal 310\n", "main/" + limitV1, "179:0 5"},
		{
			"kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod" + strings.ReplaceAll(uid, "-", "_") + ".slice",
			statV2, "179:0 rbytes=1 wbytes=300 rios=1 wios=1\n179:16 rbytes=0 wbytes=9 rios=0 wios=1\n", limitV2, "179:0 wbps=5",
		},
	} {
		root := t.TempDir()
		checktest.NoError(t, os.MkdirAll(filepath.Join(root, row.dir, "main"), 0o700))
		checktest.NoError(t, os.WriteFile(filepath.Join(root, row.dir, row.stat), []byte(row.text), 0o600))
		m := newMachine(diskqueue.Disk{}, "179:0", root)
		checktest.NoError(t, m.limit(uid, 5))
		limit := string(checktest.Must(os.ReadFile(filepath.Join(root, row.dir, row.limit))))
		if got := m.written(); len(got) != 1 || got[uid] != 300 || limit != row.want {
			t.Errorf("%s: written %v, limit %q", row.dir, got, limit)
		}
	}
}
