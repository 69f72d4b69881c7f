package storage

import (
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// Of two volumes in a copied data directory, the first has lost its original, and the second has changed there since.
func TestRecorder(t *testing.T) {
	before, base := t.TempDir(), t.TempDir()
	recorder.Must(t, os.MkdirAll(filepath.Join(before, "pvc-2_shop_data", "newer"), 0o700))
	for _, name := range []string{"pvc-1", "pvc-2"} {
		recorder.Must(t, os.Mkdir(filepath.Join(base, name+"_shop_data"), 0o700))
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{nodeAnnotation: "n1"}}}
		pv.Spec.Local = &corev1.LocalVolumeSource{Path: filepath.Join(before, name+"_shop_data")}
		Locator(base)(pv)
	}
	recorder.SaveFile(t, "site/storage", base)
}
