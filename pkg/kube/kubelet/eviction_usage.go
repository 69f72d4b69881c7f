package kubelet

import (
	"context"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/klog/v2"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/volume/util/fs"
	"k8s.io/utils/ptr"
)

// measure fills in each pod's use of a resource, and returns the node's capacity. A figure that cannot be read counts as
// 0, which never makes a pod the leak.
func measure(ctx context.Context, kl *upstream.Kubelet, resource corev1.ResourceName, all []consumer) (capacity int64) {
	list, err := kl.ListPodStats(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the pods' usage before an eviction")
	}
	stats := map[string]statsapi.PodStats{}
	for _, s := range list {
		stats[s.PodRef.UID] = s
	}
	for i := range all {
		c := &all[i]
		request := resourcehelper.PodRequests(c.pod, resourcehelper.PodResourcesOptions{})[resource]
		c.request = request.Value()
		switch s := stats[string(c.pod.UID)]; resource {
		case corev1.ResourceMemory:
			c.used = number(ptr.Deref(s.Memory, statsapi.MemoryStats{}).WorkingSetBytes)
		case pids:
			c.used = number(ptr.Deref(s.ProcessStats, statsapi.ProcessStats{}).ProcessCount)
		case inodes:
			c.used = diskUsage(kl.GetPodDir(c.pod.UID), c.pod, s).Inodes
		default:
			c.used = diskUsage(kl.GetPodDir(c.pod.UID), c.pod, s).Bytes
		}
	}
	return capacityOf(kl, resource)
}

func capacityOf(kl *upstream.Kubelet, resource corev1.ResourceName) int64 {
	switch resource {
	case corev1.ResourceMemory:
		if machine, err := kl.GetCachedMachineInfo(); err == nil && machine != nil {
			return number(&machine.MemoryCapacity)
		}
	case pids:
		if limits, err := kl.RlimitStats(); err == nil && limits != nil {
			return ptr.Deref(limits.MaxPID, 0)
		}
	case inodes:
		if disk, err := kl.RootFsStats(); err == nil {
			return number(disk.Inodes)
		}
	default:
		if disk, err := kl.RootFsStats(); err == nil {
			return number(disk.CapacityBytes)
		}
	}
	return 0
}

// diskUsage counts what an eviction would free, and measures the emptyDirs anew.
func diskUsage(podDir string, pod *corev1.Pod, stats statsapi.PodStats) (total fs.UsageInfo) {
	add := func(bytes, files int64) { total.Bytes, total.Inodes = total.Bytes+bytes, total.Inodes+files }
	for _, c := range stats.Containers {
		for _, part := range []*statsapi.FsStats{c.Rootfs, c.Logs} {
			if part != nil {
				add(number(part.UsedBytes), number(part.InodesUsed))
			}
		}
	}
	for _, dir := range emptyDirs(podDir, pod) {
		usage, _ := fs.DiskUsage(dir) // a partial count will do
		add(usage.Bytes, usage.Inodes)
	}
	return total
}

// emptyDirs returns the directories of a pod's emptyDirs on the disk.
func emptyDirs(podDir string, pod *corev1.Pod) (dirs []string) {
	for _, v := range pod.Spec.Volumes {
		if v.EmptyDir != nil && v.EmptyDir.Medium == corev1.StorageMediumDefault {
			dirs = append(dirs, filepath.Join(podDir, "volumes", "kubernetes.io~empty-dir", v.Name))
		}
	}
	return dirs
}

func number(n *uint64) int64 { return int64(ptr.Deref(n, 0)) } //nolint:gosec // no size reaches 2^63
