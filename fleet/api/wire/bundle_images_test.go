package wire_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const suspendedCronJob = `{"apiVersion":"batch/v1","kind":"CronJob","spec":{"suspend":true,"jobTemplate":{"spec":{
"template":{"spec":{"imagePullSecrets":[{"name":"login"}],
"initContainers":[{"image":"hub.test/init"}],
"containers":[7,{"image":"hub.test/app:1"},{"image":"hub.test/app:1","imagePullPolicy":"Never"},{"image":"other:1"}],
"volumes":[{"emptyDir":{}},{"image":{"reference":"hub.test/model:2","pullPolicy":"Always"}}]}}}}}}`

func TestPinImages(t *testing.T) {
	var object wire.Manifest
	if err := wire.Unmarshal([]byte(suspendedCronJob), &object); err != nil {
		t.Fatal(err)
	}
	digest := wire.DigestOf(nil)
	bundle := wire.Bundle{}
	for _, reference := range []string{"hub.test/app:1", "hub.test/init", "hub.test/model:2"} {
		bundle.Images = append(bundle.Images, wire.Image{Reference: reference, Digest: digest})
	}
	wire.PinImages(object, bundle.Images)
	var got []string
	for _, use := range wire.ImagesOf(object) {
		if !use.Idle || !slices.Equal(use.PullSecrets, []string{"login"}) {
			t.Errorf("%s: idle %v, secrets %v", use.Reference, use.Idle, use.PullSecrets)
		}
		got = append(got, fmt.Sprintf("%s %s [%s] %v", strings.Join(use.Path[5:], "."),
			strings.Replace(use.Reference, string(digest), "D", 1), use.PullPolicy, bundle.ImageDigest(use.Reference) != ""))
	}
	want := []string{
		"initContainers.0.image hub.test/init@D [IfNotPresent] true",
		"containers.1.image hub.test/app:1@D [] true",
		"containers.2.image hub.test/app:1 [Never] false",
		"containers.3.image other:1 [] false",
		"volumes.1.image.reference hub.test/model:2@D [IfNotPresent] true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestBundleRefusesImageWithoutValidDigest(t *testing.T) {
	for image, valid := range map[wire.Image]bool{
		{Reference: "a:1", Digest: wire.DigestOf(nil)}: true,
		{Reference: "a:1", Listed: true}:               true,
		{Reference: "a:1"}:                             false,
		{Reference: "a:1", Digest: "sha256:../x"}:      false,
	} {
		data, _, err := wire.Bundle{App: "till", Images: []wire.Image{image}}.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := wire.DecodeBundle(data); (err == nil) != valid {
			t.Errorf("%+v: %v", image, err)
		}
	}
}
