package chartdeps

import (
	"fmt"
	"io/fs"

	"github.com/atollhq/atoll/fleet/render/helm/chartfiles"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// pack packages the chart in dir. As a package, the chart is subject to its own .helmignore and not to its parent's.
func pack(files fs.FS, dir string) ([]byte, error) {
	content, err := helmchart.ReadDir(files, dir, repo.AppFile)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dir, err)
	}
	return chartfiles.Pack(content)
}
