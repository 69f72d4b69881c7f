// Package podfreezer freezes and kills pods through their control groups, without the runtime or the kubelet. Both atoll
// and the replicator use it, so that either can stop a pod while the other hangs.
package podfreezer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// Cgroups freezes pods by their control group, of version 2 or by the freezer of version 1. Whatever the kubelet starts in a frozen
// pod is frozen, too.
type Cgroups struct {
	Root string // the kubelet's; /sys/fs/cgroup when empty
}

// base is the folder under which the groups of pods are, and whether it is of version 2.
func (c Cgroups) base() (dir string, v2 bool) {
	root := c.Root
	if root == "" {
		root = "/sys/fs/cgroup"
	}
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err == nil {
		return root, true
	}
	return filepath.Join(root, "freezer"), false
}

// Usable implements Freezer.
func (c Cgroups) Usable() error {
	if dir, v2 := c.base(); !v2 {
		if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err != nil {
			return fmt.Errorf("control groups that can be frozen: %w", err)
		}
	}
	return nil
}

// Freeze implements Freezer. A pod that has no control group (yet) has no processes.
func (c Cgroups) Freeze(pod types.UID) error { return c.set(pod, true) }

// Thaw implements Freezer.
func (c Cgroups) Thaw(pod types.UID) error { return c.set(pod, false) }

func (c Cgroups) set(pod types.UID, frozen bool) error {
	dir, ok := c.pods()[pod]
	if !ok {
		return nil
	}
	file, value := "cgroup.freeze", "0"
	if frozen {
		value = "1"
	}
	if _, v2 := c.base(); !v2 {
		file, value = "freezer.state", map[bool]string{true: "FROZEN", false: "THAWED"}[frozen]
	}
	if err := os.WriteFile(filepath.Join(dir, file), []byte(value), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("write %s of pod %s: %w", value, pod, err)
	}
	return nil
}

// Kill implements Freezer. Version 1 delivers signals to frozen processes only when they go on; they do not come as far as running.
func (c Cgroups) Kill(pod types.UID) error {
	dir, ok := c.pods()[pod]
	if !ok {
		return nil
	}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "cgroup.procs" {
			return ignoreMissing(err)
		}
		list, err := os.ReadFile(path)
		if err != nil {
			return ignoreMissing(err)
		}
		for _, word := range strings.Fields(string(list)) {
			if pid, err := strconv.Atoi(word); err == nil && pid > 1 {
				_ = syscall.Kill(pid, syscall.SIGKILL) // gone already: fine
			}
		}
		return nil
	})
	if _, v2 := c.base(); v2 || err != nil {
		return err
	}
	if err := c.Thaw(pod); err != nil {
		return err
	}
	time.Sleep(50 * time.Millisecond) // they die; nothing tells when
	return c.Freeze(pod)
}

// KillAll ends the processes of all pods.
func (c Cgroups) KillAll() error {
	var errs []error
	for pod := range c.pods() {
		errs = append(errs, c.Kill(pod), c.Thaw(pod))
	}
	return errors.Join(errs...)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) { // the group goes away while it is read
		return nil
	}
	return err
}

// Frozen implements Freezer.
func (c Cgroups) Frozen() ([]types.UID, error) {
	file := "cgroup.freeze"
	if _, v2 := c.base(); !v2 {
		file = "freezer.self_freezing"
	}
	var out []types.UID
	for uid, dir := range c.pods() {
		if value, err := os.ReadFile(filepath.Join(dir, file)); err == nil && strings.TrimSpace(string(value)) == "1" {
			out = append(out, uid)
		}
	}
	slices.Sort(out)
	return out, nil
}

// pods finds the control groups of all pods.
func (c Cgroups) pods() map[types.UID]string {
	base, _ := c.base()
	return PodGroups(base)
}

// PodGroups finds the control groups of all pods in one hierarchy: "kubepods/burstable/pod<uid>", or "kubepods.slice/
// kubepods-burstable.slice/kubepods-burstable-pod<uid with underscores>.slice"; the middle part is missing for guaranteed pods.
func PodGroups(base string) map[types.UID]string {
	out := map[types.UID]string{}
	for _, pattern := range []string{"kubepods*/*pod*", "kubepods*/*/*pod*"} {
		dirs, _ := filepath.Glob(filepath.Join(base, pattern)) // the pattern is valid
		for _, dir := range dirs {
			name := strings.TrimSuffix(filepath.Base(dir), ".slice")
			name = name[strings.LastIndex(name, "pod")+len("pod"):]
			if uid := strings.ReplaceAll(name, "_", "-"); len(uid) >= 32 {
				out[types.UID(uid)] = dir
			}
		}
	}
	return out
}
