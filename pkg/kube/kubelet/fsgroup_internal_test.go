package kubelet

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/volume"
	"k8s.io/kubernetes/pkg/volume/csi"
	"k8s.io/kubernetes/pkg/volume/local"
)

// The kubelet finds what a plugin can do by type assertions, so a method that a wrapper hides turns a feature off.
func TestWrappedPluginsKeepUpstreamsMethods(t *testing.T) {
	upstream := slices.Concat(local.ProbeVolumePlugins(), csi.ProbeVolumePlugins())
	wrapped := slices.Clone(upstream)
	if err := relocateLocalVolumes(wrapped, nil); err != nil {
		t.Fatal(err)
	}
	applyFSGroupsOnce(wrapped)
	for i, want := range []any{onceLocalPlugin{}, onceCSIPlugin{}} {
		got := reflect.TypeOf(wrapped[i])
		if got != reflect.TypeOf(want) {
			t.Errorf("%s is a %s", upstream[i].GetPluginName(), got)
		}
		for method := range reflect.TypeOf(upstream[i]).Methods() {
			if _, ok := got.MethodByName(method.Name); !ok {
				t.Errorf("%s lacks %s", got, method.Name)
			}
		}
	}
}

// dirPlugin mounts nothing, and changes the ownership of a directory with upstream's code.
type dirPlugin struct {
	volume.DeviceMountableVolumePlugin
	root string
}

type dirMounter struct {
	volume.Mounter
	volume.DeviceMounter
	root string
}

func (p dirPlugin) NewMounter(*volume.Spec, *corev1.Pod) (volume.Mounter, error) {
	return dirMounter{root: p.root}, nil
}
func (p dirPlugin) NewDeviceMounter() (volume.DeviceMounter, error) {
	return dirMounter{root: p.root}, nil
}
func (m dirMounter) GetDeviceMountPath(*volume.Spec) (string, error) { return m.root, nil }
func (dirMounter) GetAttributes() volume.Attributes                  { return volume.Attributes{} }
func (m dirMounter) SetUp(args volume.MounterArgs) error {
	return volume.NewVolumeOwnership(m, m.root, args.FsGroup, args.FSGroupChangePolicy, nil).ChangePermissions()
}

func TestFSGroupIsAppliedOnce(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to change the owner of files")
	}
	for _, c := range []struct {
		name        string
		privateRoot bool
		second      volume.MounterArgs
		want        os.FileMode
	}{
		{"a private file", false, volume.MounterArgs{FsGroup: new(int64(999))}, 0o600},
		{"a private root", true, volume.MounterArgs{FsGroup: new(int64(999))}, 0o600},
		{"Always", true, volume.MounterArgs{FsGroup: new(int64(999)), FSGroupChangePolicy: new(corev1.FSGroupChangeAlways)}, 0o660},
		{"another group", true, volume.MounterArgs{FsGroup: new(int64(70))}, 0o660},
		{"no group", false, volume.MounterArgs{}, 0o600},
	} {
		t.Run(c.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			mode := func(path string) os.FileMode {
				info, err := os.Stat(path)
				must(err)
				return info.Mode() & (os.ModePerm | os.ModeSetgid)
			}
			root := t.TempDir()
			must(os.Chmod(root, 0o777))
			m, err := newOnceMounter(dirPlugin{root: root}, nil, nil)
			must(err)
			must(m.SetUp(volume.MounterArgs{FsGroup: new(int64(999))}))
			if mode(root)&os.ModeSetgid == 0 {
				t.Fatal("the first mount has not applied the group")
			}
			key := filepath.Join(root, "key")
			must(os.WriteFile(key, nil, 0o600))
			if c.privateRoot {
				must(os.Chown(root, 999, -1))
				must(os.Chmod(root, 0o700))
			}
			must(m.SetUp(c.second))
			if got := mode(key); got != c.want {
				t.Errorf("after the second mount the file has the mode %v, want %v", got, c.want)
			}
		})
	}
}
