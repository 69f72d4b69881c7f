package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
)

// bindMount is one service's mount of a path of the machine that ran Docker.
type bindMount struct {
	types.ServiceVolumeConfig
	service *service
	name    string // of the source: relative to the project, or as written if onHost
	onHost  bool   // the source is no part of the project
	isData  bool   // the source becomes a replicated volume
}

func (b bindMount) key() []string { return b.service.item("volumes", b.Target) }

// below returns the path of inner from outer, if inner is outer or lies inside outer.
func below(outer, inner string) (string, bool) {
	relative, err := filepath.Rel(outer, inner)
	return filepath.ToSlash(relative), err == nil && filepath.IsLocal(relative)
}

func within(outer, inner string) bool {
	_, ok := below(outer, inner)
	return ok
}

func (t *translator) newBind(s *service, v types.ServiceVolumeConfig) bindMount {
	list, _ := t.written(s.key("volumes")...).([]any)
	fields, _ := list[slices.IndexFunc(s.Volumes, func(o types.ServiceVolumeConfig) bool { return o.Target == v.Target })].(map[string]any)
	written, _ := fields["source"].(string)
	v.Source = filepath.Clean(v.Source)
	relative, inProject := below(t.project.WorkingDir, v.Source)
	if strings.HasPrefix(written, "~") || (path.IsAbs(written) && !inProject) {
		return bindMount{ServiceVolumeConfig: v, service: s, name: written, onHost: true}
	}
	return bindMount{ServiceVolumeConfig: v, service: s, name: relative}
}

// collectBinds decides what is data for the whole project, because one service's mount may lie inside another's.
func (t *translator) collectBinds(all []*service) {
	for _, s := range all {
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind {
				t.binds = append(t.binds, t.newBind(s, v))
			}
		}
	}
	slices.SortStableFunc(t.binds, func(a, b bindMount) int { return len(a.Source) - len(b.Source) }) // outermost first
	for i, b := range t.binds {
		for _, given := range t.Data {
			if within(given, b.name) || within(given, b.Source) {
				t.binds[i].isData, t.flagsUsed[flagValue{"data", given}] = true, true
			}
		}
		if !b.onHost && slices.ContainsFunc(t.binds, func(o bindMount) bool { return !o.ReadOnly && within(b.Source, o.Source) }) {
			tree, err := readTree(b.Source)
			if (errors.Is(err, fs.ErrNotExist) && path.Ext(b.name) == "") || (err == nil && len(tree.files) == 0) {
				t.binds[i].isData = true
			}
		}
	}
}

// bind tells apart what people bind-mount: the project's configuration, data, and the host's own files.
func (t *translator) bind(b bindMount) {
	root := slices.IndexFunc(t.binds, func(o bindMount) bool { return o.isData && within(o.Source, b.Source) })
	asData := "pass --data " + b.name + " for a replicated volume"
	switch {
	case strings.HasSuffix(b.name, "docker.sock"):
		t.refuse(b.key(), b.name+": a site has no Docker daemon", "remove the mount; an Ingress replaces a proxy that reads Docker's labels")
	case b.name == b.Target && (b.name == "/etc/localtime" || b.name == "/etc/timezone"):
		t.timeZone(b)
	case root >= 0:
		t.bindData(b, t.binds[root])
		return
	case strings.HasPrefix(b.name, "~"):
		t.refuse(b.key(), b.name+": a site has no home directory", asData+", or move the files into the project")
	case b.onHost:
		t.needPrivilege(b.key(), "mounting the node's "+b.name, "if this is the app's data, "+asData)
		t.note(b.key(), b.name, "each node has its own, so these files do not move with the pod; --data PATH makes a replicated volume")
		source := corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: b.name}}
		t.mount(b.service, "host-"+b.name, "host "+b.name, source, corev1.VolumeMount{MountPath: b.Target, ReadOnly: b.ReadOnly})
	default:
		t.bindCopy(b, asData)
	}
	for _, inner := range t.binds {
		if inner.isData && within(b.Source, inner.Source) {
			t.note(b.key(), b.name, fmt.Sprintf("does not show what is written to %s; --data %s makes both one volume", inner.name, b.name))
		}
	}
}

// bindData mounts the part of root's volume that b stands for.
func (t *translator) bindData(b, root bindMount) {
	var tree fileSet
	var err error
	if !root.onHost { // the importing machine's own files never go into Git
		tree, err = readTree(root.Source)
	}
	copied := err == nil && len(tree.files) > 0 && !tree.hasBinary()
	if subPath, _ := below(root.Source, b.Source); subPath != "." {
		b.Volume = &types.ServiceVolumeVolume{Subpath: subPath}
	} else if copied && !tree.isDir {
		b.Volume = &types.ServiceVolumeVolume{Subpath: tree.files[0].path}
	}
	name := t.claim(b.service, root.name, root.Source, b.ServiceVolumeConfig)
	info, statErr := os.Stat(b.Source)
	switch {
	case copied:
		tree.name, tree.owner, tree.at = root.name, root.Source, root.key()
		t.seedFromProject(name, root.service, tree)
	case statErr == nil && !info.IsDir():
		t.refuse(b.key(), b.name+" is a file that cannot be copied into a volume", "mount its directory, and pass that to --data")
	case root.onHost || len(tree.files) > 0 || (err != nil && !errors.Is(err, fs.ErrNotExist)):
		t.note(root.key(), root.name, "became the volume "+name+", an empty directory; no files were copied")
	default:
		t.note(root.key(), root.name, "holds no files, and became the volume "+name)
	}
}

func (t *translator) bindCopy(b bindMount, asData string) {
	tree, err := readTree(b.Source)
	written := slices.ContainsFunc(t.binds, func(o bindMount) bool { return o.Source == b.Source && !o.ReadOnly })
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && len(tree.files) == 0:
		t.refuse(b.key(), b.name+" is missing or empty", "import where the project is complete; if this is a directory, "+asData)
	case err != nil:
		t.refuse(b.key(), fmt.Sprintf("%s: %v", b.name, err), "put the files into the image and remove the mount; if they are data, "+asData)
	case written && tree.hasBinary():
		t.refuse(b.key(), b.name+" is writable and holds binary files, so it may be data", "add :ro to each of its mounts to copy the files, or "+asData)
	default:
		if !b.ReadOnly {
			t.note(b.key(), b.name, "copied into the app, and mounted read-only; pass --data PATH if the service writes there")
		}
		tree.name, tree.owner, tree.at = b.name, b.Source, b.key()
		t.mountFiles(b.service, tree, b.Target)
	}
}
