package secrets

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Documents lists all that sops may have encrypted in a bundle: the objects, the hooks, then the chart's layers of values.
// Value.Object is an index in this list. A layer that is not encrypted is nil.
func Documents(b *wire.Bundle) []wire.Manifest {
	all := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		all = append(all, h.Object)
	}
	if b.Chart != nil {
		for _, layer := range b.Chart.Values {
			all = append(all, EncryptedValues(layer))
		}
	}
	return all
}

// EncryptedValues decodes a chart's values, as JSON, if sops has encrypted them, and returns nil otherwise. A chart may have
// a value of its own that is called sops; sops' metadata has a MAC.
func EncryptedValues(layer []byte) wire.Manifest {
	var values wire.Manifest
	if wire.Unmarshal(layer, &values) != nil {
		return nil
	}
	if metadata, _ := values[Field].(wire.Manifest); metadata["mac"] == nil {
		return nil
	}
	return values
}
