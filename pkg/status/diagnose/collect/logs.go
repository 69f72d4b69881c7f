package collect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/config"
)

const (
	maxPodLogBytes = 256 << 10
	minPodLogBytes = 8 << 10
)

func (b *builder) addNodeLogs(ctx context.Context, n Node) {
	large, small := b.room/3, b.room/16
	data, err := within(ctx, func(ctx context.Context) ([]byte, error) { return n.ServiceLog(ctx, large) })
	b.text(b.dir+"atoll.log", string(data), large, err)
	data, err = n.KernelLog()
	b.text(b.dir+"kernel.log", string(data), small, err)
	for _, file := range n.LogFiles {
		data, err := within(ctx, func(context.Context) ([]byte, error) { return tail(file, small) })
		if !errors.Is(err, fs.ErrNotExist) { // the component has never run here
			b.text(b.dir+filepath.Base(file), string(data), small, err)
		}
	}
}

// addPodLogs shares the remaining room among the containers' logs, and prefers those written last.
func (b *builder) addPodLogs(ctx context.Context, dir string) {
	files, err := within(ctx, func(context.Context) ([]string, error) { return podLogFiles(dir) })
	if err != nil {
		b.omit("pod logs: %v", err)
	}
	for i, file := range files {
		share := min(max(b.room/int64(len(files)-i)-tarBytes, minPodLogBytes), maxPodLogBytes)
		if share+tarBytes > b.room || ctx.Err() != nil {
			b.omit("%d older pod logs: over the size or time limit", len(files)-i)
			return
		}
		data, err := within(ctx, func(context.Context) ([]byte, error) { return tail(filepath.Join(dir, file), share) })
		b.text(b.dir+"pods/"+file, string(data), share, err)
	}
}

// podLogFiles lists NAMESPACE_POD_UID/CONTAINER/RESTART.log, the newest first.
func podLogFiles(dir string) ([]string, error) {
	files, err := fs.Glob(os.DirFS(dir), "*/*/*.log")
	written := map[string]time.Time{}
	files = slices.DeleteFunc(files, func(file string) bool {
		info, err := os.Lstat(filepath.Join(dir, file))
		if err != nil || !info.Mode().IsRegular() || info.Size() == 0 { // a link could lead to a key
			return true
		}
		written[file] = info.ModTime()
		return false
	})
	slices.SortStableFunc(files, func(a, b string) int { return written[b].Compare(written[a]) })
	return files, err
}

// tail returns the whole lines among the last maxBytes of a regular file.
func tail(file string, maxBytes int64) ([]byte, error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", file)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxBytes-1), maxBytes+1))
	return lastLines(data, maxBytes), err
}

// lastLines cuts at the start of a line, because half a secret would not be recognised.
func lastLines(data []byte, maxBytes int64) []byte {
	if int64(len(data)) <= maxBytes {
		return data
	}
	_, rest, _ := bytes.Cut(data[int64(len(data))-maxBytes-1:], []byte("\n"))
	return rest
}

// ServiceLog returns the end of atoll's log from the first place that has one: the files, then the init system.
func ServiceLog(ctx context.Context, service config.Service, files []string, maxBytes int64) ([]byte, error) {
	for _, file := range append(files, service.LogFile()) {
		if data, err := tail(file, maxBytes); err == nil && len(data) > 0 {
			return data, nil
		}
	}
	out, err := exec.CommandContext(ctx, "journalctl", "--unit", service.Name(), "--lines", "20000", "--output", "short-iso",
		"--utc", "--no-pager", "--quiet").Output()
	if err != nil {
		return nil, fmt.Errorf("there is no log file, and journalctl fails: %w", err)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("there is no log file, and the journal has nothing of the unit %s", service.Name())
	}
	return lastLines(out, maxBytes), nil
}

// KernelLog returns what dmesg prints.
func KernelLog() ([]byte, error) {
	buffer := make([]byte, 512<<10)
	n, err := unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, buffer)
	if err != nil {
		return nil, fmt.Errorf("read the kernel's log: %w", err)
	}
	return buffer[:n], nil
}

func procFiles(names ...string) string {
	var out strings.Builder
	for _, name := range names {
		section(&out, "/proc/"+name)
	}
	return out.String()
}

func section(out *strings.Builder, file string) {
	data, err := os.ReadFile(file)
	if err != nil {
		data = []byte(err.Error() + "\n")
	}
	fmt.Fprintf(out, "# %s\n%s\n", file, data)
}
