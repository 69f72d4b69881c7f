package compose

import (
	"bytes"
	"cmp"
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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/plaintext"
)

// The limits of one mount keep its ConfigMap below Kubernetes' 1 MiB, also in base64.
const (
	maxMountBytes   = 700 << 10
	maxMountEntries = 200
)

type file struct {
	path   string // with slashes, below the mounted directory; the base name of a single file
	source string // absolute; empty for content in the Compose file
	data   []byte
	mode   int32
}

// fileSet is the content of one bind mount, config or secret.
type fileSet struct {
	name, owner   string
	files         []file
	isDir, secret bool
	dirs          []string // below the mounted directory
	at            []string // the key that mounts the files
}

func (set fileSet) hasBinary() bool {
	return slices.ContainsFunc(set.files, func(f file) bool { return !plaintext.Valid(f.data) })
}

// readTree reads a file, or the files below a directory. Links inside a directory are refused, because they could
// bring any file of the user's machine into Git.
func readTree(root string) (set fileSet, err error) {
	resolved, err := filepath.EvalSymlinks(root)
	if err != nil {
		return set, err
	}
	var entries, total int64
	err = filepath.WalkDir(resolved, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		switch entries++; {
		case entries > maxMountEntries:
			return fmt.Errorf("has more than %d files", maxMountEntries)
		case !entry.IsDir() && total+info.Size() > maxMountBytes:
			return fmt.Errorf("is larger than %d KiB", maxMountBytes>>10)
		case entry.Name() == ".git": // no pattern finds a secret in its compressed objects
			return errors.New("holds a Git repository")
		case entry.IsDir():
			if set.isDir = true; name != resolved {
				set.dirs = append(set.dirs, filepath.ToSlash(name[len(resolved)+1:]))
			}
			return nil
		case !entry.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file", entry.Name())
		case set.isDir && slices.Contains([]string{".gitkeep", ".gitignore", ".keep"}, entry.Name()):
			return nil
		}
		f := file{path: filepath.Base(root), source: root + name[len(resolved):], mode: 0o644}
		if info.Mode()&0o111 != 0 {
			f.mode = 0o755
		}
		if set.isDir {
			f.path = filepath.ToSlash(name[len(resolved)+1:])
		}
		f.data, err = os.ReadFile(name)
		set.files, total = append(set.files, f), total+info.Size()
		return err
	})
	return set, err
}

// fileObject mounts an entry of the top-level section configs or secrets.
func (t *translator) fileObject(s *service, section string, use types.FileReferenceConfig, object types.FileObjectConfig) {
	var set fileSet
	at := []string{section, use.Source}
	_, hasVariable := t.project.Environment[object.Environment]
	switch {
	case bool(object.External): // checkKeys refuses the key
		return
	case object.File != "":
		var err error
		if set, err = readTree(object.File); errors.Is(err, fs.ErrNotExist) {
			t.refuse(append(at, "file"), object.File+" is missing", "import where the project is complete")
			return
		} else if err != nil {
			t.refuse(append(at, "file"), err.Error(), "name a small, readable file")
			return
		}
	case object.Environment != "" && !hasVariable && object.Content == "":
		t.refuse(append(at, "environment"), object.Environment+" is not set", setVariable(object.Environment))
		return
	default:
		set.files = []file{{path: label(use.Source), data: []byte(object.Content), mode: 0o444}}
		if object.Environment != "" && section != "secrets" {
			t.noteClearText(object.Environment, object.Content)
		}
	}
	set.name, set.owner, set.secret, set.at = use.Source, section+" "+use.Source, section == "secrets", at
	if len(set.files) == 0 {
		t.refuse(append(at, "file"), object.File+" holds no files", "import where the project is complete")
		return
	}
	for i := range set.files {
		if use.Mode != nil {
			set.files[i].mode = int32(*use.Mode & 0o777)
		}
	}
	target := cmp.Or(use.Target, use.Source)
	if set.secret && !path.IsAbs(target) {
		target = path.Join("/run/secrets", target)
	}
	t.mountFiles(s, set, path.Join("/", target))
}

// mountFiles projects a ConfigMap and a Secret into one volume, so that a key file does not make its neighbours unreadable in Git.
func (t *translator) mountFiles(s *service, set fileSet, target string) {
	s.files = append(s.files, set.files...)
	for _, dir := range set.dirs {
		if !slices.ContainsFunc(set.files, func(f file) bool { return strings.HasPrefix(f.path, dir+"/") }) {
			t.note(set.at, path.Join(set.name, dir), "an empty directory is left out; put a file such as README there to keep the directory")
		}
	}
	wanted := cmp.Or(path.Clean("/" + set.name)[1:], "project")
	plain := &corev1.ConfigMap{TypeMeta: kind("v1", "ConfigMap"), Data: map[string]string{}, BinaryData: map[string][]byte{}}
	secret := &corev1.Secret{StringData: map[string]string{}, Data: map[string][]byte{}}
	var plainItems, secretItems []corev1.KeyToPath
	for _, f := range set.files {
		if textfile.Pointer(f.data) != nil {
			t.refuse(set.at, f.path+" is a Git LFS pointer", "run `git lfs pull` in the project")
		}
		text, binary, items := plain.Data, plain.BinaryData, &plainItems
		if t.isSecretFile(set, f) {
			text, binary, items = secret.StringData, secret.Data, &secretItems
		}
		key := freeKey(f.path, text, binary)
		if plaintext.Valid(f.data) {
			text[key] = string(f.data)
		} else {
			binary[key] = f.data
		}
		*items = append(*items, corev1.KeyToPath{Key: key, Path: f.path, Mode: &f.mode})
	}
	volume := &corev1.ProjectedVolumeSource{}
	if len(plainItems) > 0 {
		name, isNew := t.reserve("config", wanted, set.owner)
		if plain.ObjectMeta = (metav1.ObjectMeta{Name: name}); isNew {
			t.add("config-"+name, plain)
		}
		volume.Sources = append(volume.Sources, corev1.VolumeProjection{ConfigMap: &corev1.ConfigMapProjection{
			LocalObjectReference: corev1.LocalObjectReference{Name: name}, Items: plainItems,
		}})
	}
	if len(secretItems) > 0 {
		object := t.secret(wanted, set.owner)
		object.StringData, object.Data = secret.StringData, secret.Data
		volume.Sources = append(volume.Sources, corev1.VolumeProjection{Secret: &corev1.SecretProjection{
			LocalObjectReference: corev1.LocalObjectReference{Name: object.Name}, Items: secretItems,
		}})
	}
	m := corev1.VolumeMount{MountPath: target, ReadOnly: true}
	if !set.isDir {
		m.SubPath = set.files[0].path
	}
	t.mount(s, wanted, fmt.Sprint(set.owner, " ", set.files[0].mode), corev1.VolumeSource{Projected: volume}, m)
}

// isSecretFile decides whether a file is encrypted, and explains a decision that the user has not asked for.
func (t *translator) isSecretFile(set fileSet, f file) bool {
	base := path.Base(f.path)
	if t.markedSecret(base) || set.secret {
		return len(f.data) > 0
	}
	plain := len(f.data) == 0
	for _, pattern := range t.Plain {
		if matched, _ := path.Match(pattern, base); matched || pattern == base {
			plain, t.flagsUsed[flagValue{"plain", pattern}] = true, true
		}
	}
	why, offset := t.findSecret(string(f.data))
	switch {
	case plain:
		return false
	case why != "":
		base = fmt.Sprint(base, ":", 1+bytes.Count(f.data[:offset], []byte("\n")))
	case secretFile.MatchString(base):
		why = "the file's name"
	default:
		return false
	}
	t.note(set.at, base, "encrypted because of "+why+"; --plain NAME keeps a file readable")
	return true
}
