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
//
// The kubelet does not sync them, so a power cut soon after a mount leaves them empty. It would then never clean up the
// volume's directories, and warn every two seconds. The next mount writes a missing one again.
var volumeRecords = []string{
	"pods/*/volumes/kubernetes.io~csi/*/vol_data.json",
	"plugins/kubernetes.io/csi/*/*/vol_data.json",
}

// checkpoints match the files in which the kubelet keeps what it has allocated to pods. It does not start with a damaged
// one, and fills a missing one again from the pods.
var checkpoints = []string{"*_state", "device-plugins/kubelet_internal_checkpoint", "image_manager/*/sha256-*"}

// removeTorn removes the files that match and are no JSON, and returns their paths. It must run before the kubelet starts.
func removeTorn(kubeletDir string, patterns []string, log *slog.Logger) (removed []string) {
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(kubeletDir), pattern) // fails only for a malformed pattern
		for _, name := range names {
			path := filepath.Join(kubeletDir, name)
			data, err := os.ReadFile(path)
			if err != nil || json.Valid(data) { // the kubelet reports an unreadable file itself
				continue
			}
			err = os.Remove(path)
			if err != nil {
				log.Warn("cannot remove a damaged file of the kubelet", "err", err)
				continue
			}
			log.Info("removed a damaged file of the kubelet, which writes it again", "path", path, "bytes", len(data))
			removed = append(removed, path)
		}
	}
	return removed
}
