package formation

import "github.com/atollhq/atoll/pkg/formation/identity"

// LoadIdentity reads the node key of the server with this data directory.
func LoadIdentity(dataDir string) (identity.Identity, error) { return identity.Load(boxDir(dataDir)) }
