package kubelet

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTornVolumeRecordsAreRemoved(t *testing.T) {
	const pod, staged = "pods/uid/volumes/kubernetes.io~csi/pv", "plugins/kubernetes.io/csi/driver/hash"
	for _, row := range []struct {
		name, dir, content string
		kept               bool
	}{
		{"empty", pod, "", false},
		{"zeroed", pod, "\x00\x00", false},
		{"cut short", staged, `{"driverName":`, false},
		{"whole", pod, `{"driverName":"d"}` + "\n", true},
		{"in a published volume", pod + "/mount", "", true},
		{"in a staged volume", staged + "/globalmount", "", true},
		{"in an emptyDir", "pods/uid/volumes/kubernetes.io~empty-dir/cache", "", true},
	} {
		root := t.TempDir()
		path := filepath.Join(root, row.dir, "vol_data.json")
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(row.content), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		removeTorn(root, volumeRecords, slog.New(slog.DiscardHandler))
		_, err = os.Stat(path)
		if (err == nil) != row.kept {
			t.Errorf("%s: stat returns %v, want kept %t", row.name, err, row.kept)
		}
	}
}
