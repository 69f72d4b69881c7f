package kubelet

import (
	"errors"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/volume"
)

const localPluginName = "kubernetes.io/local-volume"

// localPlugin is all that upstream's plugin for local volumes implements.
type localPlugin interface {
	volume.PersistentVolumePlugin
	volume.BlockVolumePlugin
	volume.NodeExpandableVolumePlugin
	volume.DeviceMountableVolumePlugin
}

type locator func(*corev1.PersistentVolume) string

// relocateLocalVolumes makes the kubelet mount the directories that locate returns. A link at the old path would not
// do: that path may be on a disk that is gone, or still hold the original of a copy.
func relocateLocalVolumes(plugins []volume.VolumePlugin, locate locator) error {
	for i, plugin := range plugins {
		if local, ok := plugin.(localPlugin); ok && plugin.GetPluginName() == localPluginName {
			plugins[i] = relocatingPlugin{local, locate}
			return nil
		}
	}
	return errors.New("the kubelet has no plugin for local volumes")
}

func (l locator) apply(spec *volume.Spec) *volume.Spec {
	if spec.PersistentVolume == nil || spec.PersistentVolume.Spec.Local == nil {
		return spec
	}
	moved := *spec
	moved.PersistentVolume = spec.PersistentVolume.DeepCopy()
	moved.PersistentVolume.Spec.Local.Path = l(spec.PersistentVolume)
	return &moved
}

type relocatingPlugin struct {
	localPlugin
	locate locator
}

func (p relocatingPlugin) NewMounter(spec *volume.Spec, pod *corev1.Pod) (volume.Mounter, error) {
	return p.localPlugin.NewMounter(p.locate.apply(spec), pod)
}

func (p relocatingPlugin) NodeExpand(options volume.NodeResizeOptions) (bool, error) {
	options.VolumeSpec = p.locate.apply(options.VolumeSpec)
	return p.localPlugin.NodeExpand(options)
}

func (p relocatingPlugin) NewDeviceMounter() (volume.DeviceMounter, error) {
	mounter, err := p.localPlugin.NewDeviceMounter()
	if err != nil {
		return nil, err
	}
	return relocatingMounter{mounter, p.locate}, nil
}

type relocatingMounter struct {
	inner  volume.DeviceMounter
	locate locator
}

func (m relocatingMounter) GetDeviceMountPath(spec *volume.Spec) (string, error) {
	return m.inner.GetDeviceMountPath(m.locate.apply(spec))
}

func (m relocatingMounter) MountDevice(spec *volume.Spec, device, path string, args volume.DeviceMounterArgs) error {
	return m.inner.MountDevice(m.locate.apply(spec), device, path, args)
}
