package skew

import (
	"bytes"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Upgrade is an app's ClusterVersion, with its variables still open. It is zero for an app that has none.
type Upgrade struct {
	Target   Target
	Declared map[string]wire.Variable
}

// Exists reports whether the app has a ClusterVersion.
func (u Upgrade) Exists() bool { return u.Target != Target{} }

// Hold is Target.Hold with a site's values filled in.
func (u Upgrade) Hold(s Site, values map[string]any) (why, remedy string) {
	if !u.Exists() {
		return "", ""
	}
	return u.Target.Fill(u.Declared, values).Hold(s)
}

// UpgradeIn reads an encoded bundle.
func UpgradeIn(data []byte) (Upgrade, error) {
	if !bytes.Contains(data, []byte(`"ClusterVersion"`)) { // saves decoding nearly all bundles
		return Upgrade{}, nil
	}
	bundle, err := wire.DecodeBundle(data)
	if err != nil {
		return Upgrade{}, err
	}
	for _, o := range bundle.Objects {
		if target, ok := TargetOf(o); ok {
			return Upgrade{target, bundle.Variables}, nil
		}
	}
	return Upgrade{}, nil
}
