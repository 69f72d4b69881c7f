package compose

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
)

// seed gives a new volume its first files. Every pod that mounts the volume runs the container, since any may be first.
type seed struct {
	container corev1.Container
	volumes   []corev1.Volume // of the project's files
}

const (
	seedVolumePath = "/.atoll-volume"
	seedSourcePath = "/.atoll-source"
	// seededFiles is the directory of a seeded volume that the services see.
	seededFiles = "seeded/files"

	// seedScript publishes the copy with one rename, so that neither a power cut nor a second pod leaves half of the
	// files. The slower of two pods moves its copy into seeded, from where the last line removes that copy.
	seedScript = `if [ ! -d seeded ]; then
  new=$(mktemp -d new.XXXXXX)
  %s
  sync -f . || sync
  mv "$new" seeded
fi
rm -rf new.* seeded/new.*
`
	copyFromImage   = `if [ -d "$0" ]; then cp -a "$0/." "$new/files"; else mkdir -m 777 "$new/files"; fi`
	copyFromProject = `cp -RL "$0/..data/." "$new/files"; chmod -R a+rwX "$new/files"`
)

func (t *translator) seedContainer(claim string, from *service, copyCommand, source string) corev1.Container {
	name, _ := t.reserve("service", "seed-"+claim, "seed of "+claim)
	volume, _ := t.reserve("volume", claim, "claim "+claim)
	return corev1.Container{
		Name: name, Image: cmp.Or(t.Images[from.Name], from.Image), ImagePullPolicy: corev1.PullIfNotPresent, WorkingDir: seedVolumePath,
		Command:      []string{"/bin/sh", "-ec", escape(fmt.Sprintf(seedScript, copyCommand)), escape(source)},
		VolumeMounts: []corev1.VolumeMount{{Name: volume, MountPath: seedVolumePath}},
		SecurityContext: &corev1.SecurityContext{
			RunAsUser:      new(int64(0)), // to keep the files' owners
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
		},
	}
}

func (t *translator) seedFromProject(claim string, from *service, set fileSet) {
	if t.seeds[claim] != nil {
		return
	}
	step := &service{main: t.seedContainer(claim, from, copyFromProject, seedSourcePath)}
	set.isDir = true
	t.mountFiles(step, set, seedSourcePath)
	from.files = append(from.files, set.files...)
	t.seeds[claim] = &seed{step.main, step.pod.Volumes}
	t.note(set.at, set.name, "copied once into the volume "+claim+", writable for any user; this needs /bin/sh in the image of "+from.Name)
}

func (t *translator) isSeeded(claim string) bool {
	return slices.ContainsFunc(sortedKeys(t.Seeds), func(key string) bool { return label(key) == claim })
}

// noteUnseeded names what the import cannot do unasked: an image may have no shell to copy with.
func (t *translator) noteUnseeded(s *service, v types.ServiceVolumeConfig, claim string) {
	if !t.isSeeded(claim) && (v.Volume == nil || !v.Volume.NoCopy) {
		t.note(s.item("volumes", v.Target), claim, "starts empty, and hides any files that the image has at that path; --seed VOLUME copies them, as Docker does")
	}
}

func (s *service) claimOf(volume string) string {
	return cmp.Or(s.volume(volume).PersistentVolumeClaim, &corev1.PersistentVolumeClaimVolumeSource{}).ClaimName
}

// prepareSeeds chooses an image for each --seed, and points all mounts of seeded volumes at the copy.
func (t *translator) prepareSeeds(all []*service) {
	for _, key := range sortedKeys(t.Seeds) {
		t.seedFromImage(label(key), t.Seeds[key], all)
	}
	for _, s := range all {
		for i, m := range s.main.VolumeMounts {
			if t.seeds[s.claimOf(m.Name)] != nil {
				s.main.VolumeMounts[i].SubPath = path.Join(seededFiles, m.SubPath)
			}
		}
	}
}

func (t *translator) seedFromImage(claim, wanted string, all []*service) {
	if t.seeds[claim] != nil {
		t.refuse(nil, fmt.Sprintf("--seed names %q, which has its first files already", claim), "remove the flag")
		return
	}
	for _, readOnly := range []bool{false, true} { // a service that only reads, such as a proxy, rarely has the files
		for _, s := range all {
			for _, m := range s.main.VolumeMounts {
				if s.claimOf(m.Name) == claim && m.SubPath == "" && m.ReadOnly == readOnly && cmp.Or(wanted, s.Name) == s.Name {
					t.seeds[claim] = &seed{container: t.seedContainer(claim, s, copyFromImage, m.MountPath)}
					t.note(s.item("volumes", m.MountPath), claim, "starts with files from the image of "+s.Name+", which needs /bin/sh; --seed VOLUME=SERVICE chooses another")
					return
				}
			}
		}
	}
	t.refuse(nil, fmt.Sprintf("--seed names %q, which is not a volume that %s mounts whole", claim, cmp.Or(wanted, "a service")), "correct the name")
}

func (t *translator) addSeeds(s *service) {
	for _, v := range s.pod.Volumes {
		if seed := t.seeds[s.claimOf(v.Name)]; seed != nil {
			s.pod.InitContainers = slices.Insert(s.pod.InitContainers, 0, seed.container)
			for _, source := range seed.volumes {
				s.addVolume(source)
			}
		}
	}
}
