package kubelet

import (
	"encoding/json"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
)

// volumeRecords match the files in which the kubelet notes the driver and handle of a published or staged CSI volume.
// The files lie beside the mount points, so neither pattern reaches into a volume.
var volumeRecords = []string{
	"pods/*/volumes/kubernetes.io~csi/*/vol_data.json",
	"plugins/kubernetes.io/csi/*/*/vol_data.json",
}

// removeTornVolumeRecords must run before the kubelet starts. The kubelet does not sync these files, so a power cut
// soon after a mount leaves them empty. The kubelet would then never clean up the volume's directories, and warn every
// two seconds. A missing file does no such harm, and the next mount writes a new one.
func removeTornVolumeRecords(kubeletDir string, log *slog.Logger) {
	for _, pattern := range volumeRecords {
		names, _ := fs.Glob(os.DirFS(kubeletDir), pattern) // fails only for a malformed pattern
		for _, name := range names {
			path := filepath.Join(kubeletDir, name)
			data, err := os.ReadFile(path)
			if err != nil || json.Valid(data) { // the kubelet reports an unreadable file itself
				continue
			}
			err = os.Remove(path)
			if err != nil {
				log.Warn("cannot remove an incomplete record of a volume mount", "err", err)
				continue
			}
			log.Info("removed an incomplete record of a volume mount", "path", path, "bytes", len(data))
		}
	}
}
