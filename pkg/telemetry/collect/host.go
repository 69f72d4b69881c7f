package collect

import (
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// Metric is a present value. Labels alternates names and values.
type Metric struct {
	Name   string
	Labels []string
	Value  float64
}

func seriesOf(metrics []Metric, millis int64) []telemetry.Series {
	all := make([]telemetry.Series, len(metrics))
	for i, m := range metrics {
		labels := []telemetry.Label{{Name: telemetry.NameLabel, Value: m.Name}}
		for j := 0; j+1 < len(m.Labels); j += 2 {
			labels = append(labels, telemetry.Label{Name: m.Labels[j], Value: m.Labels[j+1]})
		}
		telemetry.SortLabels(labels)
		all[i] = telemetry.Series{Labels: labels, Samples: []telemetry.Sample{{Millis: millis, Value: m.Value}}}
	}
	return all
}

// Host reads the default metrics from the kernel.
type Host struct {
	Version, DataDir string
	Address          netip.Addr // of the interface whose traffic is counted
	Started          time.Time
	GuardKills       func() int // optional: the memory guard's kills that the kernel has not counted
}

// Metrics leaves out what the kernel does not offer.
func (h Host) Metrics() []Metric {
	all := []Metric{
		{"atoll_build_info", []string{"version", h.Version}, 1},
		{"atoll_process_start_time_seconds", nil, float64(h.Started.Unix())},
	}
	add := func(name string, row []float64, column int, scale float64) {
		if column < len(row) {
			all = append(all, Metric{name, nil, row[column] * scale})
		}
	}
	stat, memory := readProc("stat"), readProc("meminfo")
	if cpu := numbersAfter(stat, "cpu "); len(cpu) >= 8 { // in hundredths of a second; guests are part of the first two
		const name = "atoll_node_cpu_seconds_total"
		all = append(all,
			Metric{name, []string{"mode", "busy"}, (cpu[0] + cpu[1] + cpu[2] + cpu[5] + cpu[6] + cpu[7]) / 100},
			Metric{name, []string{"mode", "idle"}, cpu[3] / 100}, Metric{name, []string{"mode", "iowait"}, cpu[4] / 100})
	}
	add("atoll_node_boot_time_seconds", numbersAfter(stat, "btime "), 0, 1)
	add("atoll_node_load1", numbersAfter(readProc("loadavg"), ""), 0, 1)
	add("atoll_node_memory_available_bytes", numbersAfter(memory, "MemAvailable:"), 0, 1024)
	add("atoll_node_memory_size_bytes", numbersAfter(memory, "MemTotal:"), 0, 1024)
	kills := numbersAfter(readProc("vmstat"), "oom_kill ")
	if len(kills) > 0 && h.GuardKills != nil {
		kills[0] += float64(h.GuardKills())
	}
	add("atoll_node_oom_kills_total", kills, 0, 1)
	add("atoll_process_resident_memory_bytes", numbersAfter(readProc("self/status"), "VmRSS:"), 0, 1024)
	if name, ok := interfaceOf(h.Address); ok {
		traffic := numbersAfter(readProc("net/dev"), name+":")
		add("atoll_node_network_receive_bytes_total", traffic, 0, 1)
		add("atoll_node_network_transmit_bytes_total", traffic, 8, 1)
	}
	var disk syscall.Statfs_t
	if syscall.Statfs(h.DataDir, &disk) == nil {
		blocks := []float64{float64(disk.Bavail), float64(disk.Blocks)}
		add("atoll_node_disk_available_bytes", blocks, 0, float64(disk.Bsize))
		add("atoll_node_disk_size_bytes", blocks, 1, float64(disk.Bsize))
	}
	return all
}

func readProc(name string) string {
	data, _ := os.ReadFile("/proc/" + name) // a missing file has no numbers
	return string(data)
}

// numbersAfter returns the numbers that follow a prefix, in the first line that has the prefix.
func numbersAfter(text, prefix string) (numbers []float64) {
	for line := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), prefix)
		if !ok {
			continue
		}
		for field := range strings.FieldsSeq(rest) {
			n, err := strconv.ParseFloat(field, 64)
			if err != nil {
				break
			}
			numbers = append(numbers, n)
		}
		break
	}
	return numbers
}

func interfaceOf(address netip.Addr) (name string, ok bool) {
	interfaces, _ := net.Interfaces() // without them the traffic is left out
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == address {
				return i.Name, true
			}
		}
	}
	return "", false
}
