package localpath

import (
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Without the marks, the first volume would be compared with its original again, and the second would use its outdated copy.
func TestStoredMarks(t *testing.T) {
	base, before := releasedtest.Open(t, "cb6f6711/site/storage").Dir(), t.TempDir()
	checktest.NoError(t, os.MkdirAll(filepath.Join(before, "pvc-1_shop_data", "newer"), 0o700))
	for name, dir := range map[string]string{"pvc-1": base, "pvc-2": before} {
		folder := name + "_shop_data"
		checktest.NoError(t, os.Mkdir(filepath.Join(base, folder), 0o700))
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{nodeAnnotation: "n1"}}}
		pv.Spec.Local = &corev1.LocalVolumeSource{Path: filepath.Join(before, folder)}
		if got, want := Locator(base)(pv), filepath.Join(dir, folder); got != want {
			t.Errorf("%s is in %s, want %s", name, got, want)
		}
	}
}
