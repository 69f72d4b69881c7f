package compose

import (
	"path"

	corev1 "k8s.io/api/core/v1"
)

// treeRoot is the directory of a tree volume that the container sees.
const treeRoot = "tree"

// mountPlainFiles makes mounted directories consist of plain files, as under Docker. The kubelet builds a ConfigMap's
// volume from symbolic links, in which a tool finds each file three times or not at all.
//
// One subPath for the whole directory would hide the links too, but the kubelet empties such a mount in running pods
// when the ConfigMap changes. A mounted file survives that. So each file is mounted over a placeholder in a read-only
// volume whose content never changes.
func (t *translator) mountPlainFiles(s *service) {
	mounts := s.main.VolumeMounts
	s.main.VolumeMounts = nil
	for _, m := range mounts {
		files := s.volume(m.Name).Projected
		if files == nil || m.SubPath != "" {
			s.main.VolumeMounts = append(s.main.VolumeMounts, m)
			continue
		}
		tree := &corev1.DownwardAPIVolumeSource{}
		t.mount(s, m.Name+"-tree", "tree of "+m.Name, corev1.VolumeSource{DownwardAPI: tree},
			corev1.VolumeMount{MountPath: m.MountPath, SubPath: treeRoot, ReadOnly: true})
		for _, item := range itemsOf(files) {
			tree.Items = append(tree.Items, corev1.DownwardAPIVolumeFile{
				Path: path.Join(treeRoot, item.Path), FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.name"},
			})
			s.main.VolumeMounts = append(s.main.VolumeMounts, corev1.VolumeMount{
				Name: m.Name, MountPath: path.Join(m.MountPath, item.Path), SubPath: item.Path, ReadOnly: true,
			})
		}
	}
}

func itemsOf(volume *corev1.ProjectedVolumeSource) (items []corev1.KeyToPath) {
	for _, source := range volume.Sources {
		if source.Secret != nil {
			items = append(items, source.Secret.Items...)
		} else {
			items = append(items, source.ConfigMap.Items...)
		}
	}
	return items
}
