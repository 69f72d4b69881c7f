package images

import (
	"slices"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/staging"
)

func TestBinariesOfARelease(t *testing.T) {
	var r releaseImages
	add := func(text string, want ...staging.Binary) {
		t.Helper()
		var object wire.Manifest
		if err := yaml.Unmarshal([]byte(text), &object); err != nil {
			t.Fatal(err)
		}
		if r.add(&wire.Bundle{}, object, nil); !slices.Equal(r.binariesToStage(), want) {
			t.Errorf("after %s: %+v", text, r.binariesToStage())
		}
	}
	const spec = `spec: {version: v2, programs: {amd64: {sha256: a}, arm64: {sha256: b, url: u}}}}`
	fromHub := staging.Binary{Version: "v2", Arch: "amd64", SHA256: "a"}
	add(`{apiVersion: config.openshift.io/v1, kind: ClusterVersion, ` + spec)
	add(`{apiVersion: atoll.dev/v1, kind: ClusterVersion, `+spec, fromHub, staging.Binary{Version: "v2", Arch: "arm64", SHA256: "b", URL: "u"})
	add(`{apiVersion: atoll.dev/v1, kind: SiteSettings}`, fromHub)
}
