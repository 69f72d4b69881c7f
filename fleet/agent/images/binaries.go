package images

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/staging"
)

// clusterVersion is the part of a ClusterVersion that staging reads.
type clusterVersion struct {
	Spec struct {
		Version  string
		Programs map[string]struct{ SHA256, URL string }
	}
}

func binariesOf(object wire.Manifest) (binaries []staging.Binary) {
	spec := convert[clusterVersion](object).Spec
	for _, arch := range slices.Sorted(maps.Keys(spec.Programs)) {
		p := spec.Programs[arch]
		binaries = append(binaries, staging.Binary{Version: spec.Version, Arch: arch, SHA256: p.SHA256, URL: p.URL})
	}
	return binaries
}

// binariesToStage leaves out a URL that may need the proxy or CA of the release's own SiteSettings.
func (r *releaseImages) binariesToStage() []staging.Binary {
	return slices.DeleteFunc(slices.Clone(r.binaries), func(b staging.Binary) bool { return b.URL != "" && r.changesRegistries })
}
