package kubelet

import (
	"os"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/volume"
	"k8s.io/kubernetes/pkg/volume/csi"
)

// applyFSGroupsOnce makes the kubelet give a local or CSI volume to a pod's fsGroup only once, unless the pod asks for
// Always. Upstream makes all files writable for the group at each mount, and PostgreSQL then refuses its second start.
//
// Admission could not do this: a pod that exists is mounted again after a reboot, and its spec cannot change.
func applyFSGroupsOnce(plugins []volume.VolumePlugin) {
	for i, plugin := range plugins {
		if p, ok := plugin.(csiPlugin); ok && plugin.GetPluginName() == csi.CSIPluginName {
			plugins[i] = onceCSIPlugin{p}
		} else if p, ok := plugin.(localPlugin); ok && plugin.GetPluginName() == localPluginName {
			plugins[i] = onceLocalPlugin{p}
		}
	}
}

// csiPlugin is all that upstream's plugin for CSI implements.
type csiPlugin interface {
	volume.AttachableVolumePlugin
	volume.BlockVolumePlugin
	volume.NodeExpandableVolumePlugin
}

type onceCSIPlugin struct{ csiPlugin }

func (p onceCSIPlugin) NewMounter(spec *volume.Spec, pod *corev1.Pod) (volume.Mounter, error) {
	return newOnceMounter(p.csiPlugin, spec, pod)
}

type onceLocalPlugin struct{ localPlugin }

func (p onceLocalPlugin) NewMounter(spec *volume.Spec, pod *corev1.Pod) (volume.Mounter, error) {
	return newOnceMounter(p.localPlugin, spec, pod)
}

type onceMounter struct {
	volume.Mounter
	plugin volume.DeviceMountableVolumePlugin
	spec   *volume.Spec
}

func newOnceMounter(plugin volume.DeviceMountableVolumePlugin, spec *volume.Spec, pod *corev1.Pod) (volume.Mounter, error) {
	mounter, err := plugin.NewMounter(spec, pod)
	if err != nil {
		return nil, err
	}
	return onceMounter{mounter, plugin, spec}, nil
}

func (m onceMounter) SetUp(args volume.MounterArgs) error {
	always := args.FSGroupChangePolicy != nil && *args.FSGroupChangePolicy == corev1.FSGroupChangeAlways
	if args.FsGroup != nil && !always {
		args.FSGroupChangePolicy = new(corev1.FSGroupChangeOnRootMismatch)
		if m.isPrivate(*args.FsGroup) {
			args.FsGroup = nil
		}
	}
	return m.Mounter.SetUp(args)
}

// isPrivate reports whether the volume's root has the group already, and a program has since made it its own data
// directory. OnRootMismatch takes that mode for a mismatch. A root that cannot be read is left to upstream.
func (m onceMounter) isPrivate(group int64) bool {
	device, err := m.plugin.NewDeviceMounter()
	if err != nil {
		return false
	}
	root, err := device.GetDeviceMountPath(m.spec)
	if err != nil {
		return false
	}
	info, err := os.Stat(root)
	if err != nil {
		return false
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && owner.Uid != 0 && int64(owner.Gid) == group && info.Mode().Perm()&0o007 == 0
}
