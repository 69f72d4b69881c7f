package compose

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

func (t *translator) mounts(s *service) {
	for _, v := range s.Volumes {
		switch v.Type {
		case types.VolumeTypeVolume:
			t.namedVolume(s, v)
		case types.VolumeTypeBind:
			t.bind(t.newBind(s, v))
		case types.VolumeTypeTmpfs:
			t.memory(s, v.Target, cmp.Or(v.Tmpfs, &types.ServiceVolumeTmpfs{}).Size, v.ReadOnly)
		default:
			t.refuse(s.key("volumes"), fmt.Sprintf("%s: the type %s cannot be translated", v.Target, v.Type), "use a named volume, a bind mount or tmpfs")
		}
	}
	for _, entry := range s.Tmpfs {
		t.tmpfs(s, entry)
	}
	if s.ShmSize > 0 {
		t.memory(s, "/dev/shm", s.ShmSize, false)
	}
	for _, c := range s.Configs {
		t.fileObject(s, "configs", types.FileReferenceConfig(c), types.FileObjectConfig(t.project.Configs[c.Source]))
	}
	for _, c := range s.Secrets {
		t.fileObject(s, "secrets", types.FileReferenceConfig(c), types.FileObjectConfig(t.project.Secrets[c.Source]))
	}
	t.checkMountPoints(s)
	t.mountPlainFiles(s)
}

// mount adds a volume to the pod. Mounts with the same owner share the volume.
func (t *translator) mount(s *service, wanted, owner string, source corev1.VolumeSource, m corev1.VolumeMount) {
	m.Name, _ = t.reserve("volume", wanted, owner)
	s.addVolume(corev1.Volume{Name: m.Name, VolumeSource: source})
	s.main.VolumeMounts = append(s.main.VolumeMounts, m)
}

func (s *service) addVolume(v corev1.Volume) {
	if s.volume(v.Name) == nil {
		s.pod.Volumes = append(s.pod.Volumes, v)
	}
}

func (s *service) volume(name string) *corev1.Volume {
	if i := slices.IndexFunc(s.pod.Volumes, func(v corev1.Volume) bool { return v.Name == name }); i >= 0 {
		return &s.pod.Volumes[i]
	}
	return nil
}

func (t *translator) checkMountPoints(s *service) {
	for i, outer := range s.main.VolumeMounts {
		if !path.IsAbs(outer.MountPath) {
			t.refuse(s.key("volumes"), fmt.Sprintf("%q is not an absolute path", outer.MountPath), "begin the path in the container with /")
		}
		for j, inner := range s.main.VolumeMounts {
			if i < j && inner.MountPath == outer.MountPath {
				t.refuse(s.key("volumes"), inner.MountPath+" is mounted twice", "remove one of the mounts")
			}
			// The runtime cannot create a mount point in a read-only volume.
			if s.volume(outer.Name).Projected != nil && strings.HasPrefix(inner.MountPath, outer.MountPath+"/") {
				t.refuse(s.key("volumes"), fmt.Sprintf("%s lies inside %s, whose files become read-only", inner.MountPath, outer.MountPath),
					"pass --data with the source of "+outer.MountPath+", or mount its files one by one")
			}
		}
	}
}

func (t *translator) namedVolume(s *service, v types.ServiceVolumeConfig) {
	if v.Source == "" { // Compose keeps an anonymous volume when it recreates the container
		t.noteUnseeded(s, v, t.claim(s, s.object+"-"+path.Base(v.Target), s.Name+" "+v.Target, v))
		return
	}
	volume := t.project.Volumes[v.Source]
	if volume.Driver != "" && volume.Driver != "local" {
		t.refuse([]string{"volumes", v.Source, "driver"}, "a site has no volume drivers of Docker", "remove the key to get a replicated volume")
	}
	// Two keys with one name are one volume.
	first := slices.IndexFunc(sortedKeys(t.project.Volumes), func(key string) bool { return t.project.Volumes[key].Name == volume.Name })
	t.noteUnseeded(s, v, t.claim(s, sortedKeys(t.project.Volumes)[max(first, 0)], volume.Name, v))
}

func (t *translator) claim(s *service, wanted, owner string, v types.ServiceVolumeConfig) (name string) {
	name, isNew := t.reserve("claim", wanted, owner)
	if isNew {
		capacity, given := t.VolumeSizes[""]
		if !given {
			capacity = resource.MustParse(DefaultVolumeSize)
		}
		for key, quantity := range t.VolumeSizes {
			if key != "" && label(key) == name {
				capacity = quantity
			}
		}
		t.add("volumes", &corev1.PersistentVolumeClaim{
			TypeMeta: kind("v1", "PersistentVolumeClaim"), ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: corev1.PersistentVolumeClaimSpec{
				StorageClassName: new(volumeapi.ClassName), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
				Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: capacity}},
			},
		})
		t.note(s.item("volumes", v.Target), name, "a replicated volume of "+capacity.String()+" (--volume-size), without the data that Docker has stored")
	}
	if user := s.main.SecurityContext.RunAsUser; user != nil && *user != 0 && !t.isSeeded(name) {
		t.note(s.key("user"), s.Name, "root owns the top directory of a new volume, and anyone may write there; point PostgreSQL's PGDATA at a subdirectory")
	}
	source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
	subPath := cmp.Or(v.Volume, &types.ServiceVolumeVolume{}).Subpath
	t.mount(s, name, "claim "+name, source, corev1.VolumeMount{MountPath: v.Target, ReadOnly: v.ReadOnly, SubPath: subPath})
	return name
}

func (t *translator) tmpfs(s *service, entry string) {
	target, options, _ := strings.Cut(entry, ":")
	var limit types.UnitBytes
	for option := range strings.SplitSeq(options, ",") {
		text, isSize := strings.CutPrefix(option, "size=")
		if (isSize && limit.DecodeMapstructure(text) == nil) || slices.Contains([]string{"", "rw", "exec", "mode=1777"}, option) {
			continue
		}
		t.refuse(s.key("tmpfs"), fmt.Sprintf("%s: the option %s cannot be translated", target, option), "keep only size")
	}
	t.memory(s, target, limit, false)
}

func (t *translator) memory(s *service, target string, limit types.UnitBytes, readOnly bool) {
	dir := &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}
	if limit > 0 {
		dir.SizeLimit = size(limit)
	}
	t.mount(s, s.object+"-"+target, s.Name+" tmpfs "+target, corev1.VolumeSource{EmptyDir: dir},
		corev1.VolumeMount{MountPath: target, ReadOnly: readOnly})
}
