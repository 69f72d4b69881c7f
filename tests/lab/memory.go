package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/tests/lab/internal/cgroup"
)

// MemoryLimit is a control group for processes outside of any node. The kernel kills one when together they need more than the limit.
type MemoryLimit struct{ tree cgroup.Tree }

// LimitMemory makes an empty one. It needs root.
func LimitMemory(ctx context.Context, sizeBytes int64) (*MemoryLimit, error) {
	hs, err := cgroup.Hierarchies()
	if err != nil {
		return nil, err
	}
	// Where memory has a hierarchy of its own, the processes keep their share of the processors.
	if i := slices.IndexFunc(hs, func(h cgroup.Hierarchy) bool { return h.Controllers == "memory" }); i >= 0 {
		hs = hs[i : i+1]
	}
	m := &MemoryLimit{cgroup.Plan(hs, fmt.Sprintf("%s-limit-%d", cgroup.Prefix, os.Getpid()))}
	if err = m.tree.Create(); err == nil {
		err = m.set(sizeBytes)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("limit memory: %w", err), m.Remove(ctx))
	}
	return m, nil
}

func (m *MemoryLimit) set(sizeBytes int64) error {
	files := []string{filepath.Join(m.tree.V2, "memory.max")}
	for _, dir := range m.tree.V1 {
		files = append(files, filepath.Join(dir, "memory.limit_in_bytes"))
	}
	for _, file := range files {
		if _, err := os.Stat(file); err == nil {
			return os.WriteFile(file, []byte(strconv.FormatInt(sizeBytes, 10)), 0)
		}
	}
	return errors.New("the kernel has no memory controller")
}

// Join moves a process in. What it holds already is not counted.
func (m *MemoryLimit) Join(pid int) error { return m.tree.Join("", pid) }

// Remove kills what is inside, and takes the group away.
func (m *MemoryLimit) Remove(ctx context.Context) error { return m.tree.Empty(ctx, "") }
