package formation

import "github.com/atollhq/atoll/internal/versioned"

// Formats of this package's files; see docs/reference/formats.md.
const (
	recordFormat    versioned.Format = 1 // forming.json
	directoryFormat versioned.Format = 1 // boxes.json
	clusterFormat   versioned.Format = 1 // cluster.json
)
