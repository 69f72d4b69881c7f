package pressure

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"
)

func TestDescriptions(t *testing.T) {
	sample := func(second, cpuSeconds, diskSeconds int64) Sample {
		stalled := func(seconds int64) *fstest.MapFile {
			const format = "some avg10=1.00 avg60=23.05 avg300=3.00 total=%d\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
			return &fstest.MapFile{Data: fmt.Appendf(nil, format, seconds*1e6)}
		}
		return read(fstest.MapFS{
			"loadavg":      {Data: []byte("5.21 1.24 0.47 3/212 1055\n")},
			"pressure/cpu": stalled(cpuSeconds),
			"pressure/io":  stalled(diskSeconds),
		}, time.Unix(second, 0))
	}
	for want, got := range map[string]string{
		"tasks waited for CPU 23%, disk 23% of the last minute; load 5.2": sample(0, 0, 0).String(),
		"tasks waited for CPU 80%, disk 5% of 1m40s; load 5.2":            sample(100, 90, 6).Since(sample(0, 10, 1)),
		"load 0.0; the kernel has no /proc/pressure":                      read(fstest.MapFS{}, time.Now()).Since(Sample{}),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
