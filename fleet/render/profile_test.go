package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestExternalIPsAtAHardenedSite(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: till}, spec: {externalIPs: [192.0.2.1], ports: [{port: 81}]}}\n"
	for profile, want := range map[string]string{"hardened": "profile hardened", "default": "!profile hardened"} {
		files := oneApp("", service+"---\n{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {profile: "+profile+"}}\n")
		expectText(t, profile, outcomeOf(files, []render.Site{{Name: "oslo"}}, render.Index{}), "!refused", want)
	}
}
