package localpath

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/checktest"
)

type mountTable struct {
	osDisk
	mounts []Mount
}

func (m mountTable) Mounts() ([]Mount, error) { return m.mounts, nil }

// movable is a volume below old/ on a node that now keeps its volumes in new/.
type movable struct {
	dir, name string
	pv        *corev1.PersistentVolume
}

func newMovable(t *testing.T, name string) movable {
	m := movable{t.TempDir(), name, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pvc-1", Annotations: map[string]string{nodeAnnotation: "n1"}},
	}}
	m.pv.Spec.Local = &corev1.LocalVolumeSource{Path: filepath.Join(m.dir, "old", name)}
	m.shell(t, "mkdir -p old/$V; echo 1 >old/$V/sales; touch -d 2020-01-01 old/$V/sales old/$V")
	return m
}

func (m movable) shell(t *testing.T, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = m.dir, append(os.Environ(), "V="+m.name)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestAVolumeFollowsItsDirectory(t *testing.T) {
	type step struct {
		script, want string
		problem      bool
	}
	stale := step{"cp -a old new; echo 2 >old/$V/sales", "old", true}
	for name, steps := range map[string][]step{
		"left behind":                   {{"mkdir new", "old", false}},
		"moved":                         {{"mv old new", "new", false}, {"mkdir -p old/$V/other", "new", false}},
		"linked":                        {{"mv old new; ln -s new old", "new", false}},
		"copied, then written":          {{"cp -a old new", "new", false}, {"rm new/$V/sales", "new", false}},
		"copied in part":                {{"cp -a old new; : >new/$V/sales", "old", true}},
		"a file deleted after the copy": {{"cp -a old new; rm old/$V/sales", "old", true}},
		"outdated, then copied again":   {stale, {"cp -a old/. new", "new", false}},
		"outdated, and the disk is gone": {
			stale, {"rm -r old", "old", true}, {"rm new/.moved/pvc-1.outdated", "new", false},
		},
	} {
		for _, volume := range []string{"pvc-1_shop_db", "shop/pvc-1_shop_db"} {
			m := newMovable(t, volume)
			for _, s := range steps {
				m.shell(t, s.script)
				path, problem := locateVolume(m.dir+"/new", m.pv, mountTable{})
				if path != filepath.Join(m.dir, s.want, volume) || (problem != nil) != s.problem {
					t.Errorf("%s, after %q: %s, %v", name, s.script, path, problem)
				}
			}
		}
	}
}

func TestMountedAndForeignVolumesStay(t *testing.T) {
	m := newMovable(t, "pvc-1_shop_db")
	m.shell(t, "cp -a old new")
	original := m.pv.Spec.Local.Path
	disk := mountTable{mounts: []Mount{{"8:1", "/", "/"}, {"8:1", original, "/var/lib/kubelet/pods/1"}}}
	if path, problem := locateVolume(m.dir+"/new", m.pv, disk); path != original || problem == nil {
		t.Errorf("a mounted volume is in %s: %v", path, problem)
	}
	m.pv.Annotations = nil
	if path := Locator(m.dir + "/new")(m.pv); path != original {
		t.Errorf("a foreign volume is in %s", path)
	}
}

func TestAMovedVolumeIsRemoved(t *testing.T) {
	m := newMovable(t, "pvc-1_shop_db")
	m.shell(t, "cp -a old new")
	f := checktest.Must(openFolders(m.dir+"/new", mountTable{}))
	for _, want := range []bool{true, false} {
		if _, found, err := f.removeVolume(m.pv); err != nil || found != want {
			t.Errorf("found %t, want %t: %v", found, want, err)
		}
	}
	checktest.NoError(t, f.Close())
	m.shell(t, "test ! -e new/$V; test -e old/$V/sales")
}
