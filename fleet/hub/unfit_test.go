package hub_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// A site that lacks what one app requires goes without that app alone, says so, and is in nobody's way.
func TestASiteWithoutARequiredVariable(t *testing.T) {
	dropEarlierSites(t)
	join := func(name string, variables map[string]any) *shop {
		t.Helper()
		o := site(name, map[string]any{"unfit": "yes"}, map[string]any{"variables": variables})
		if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), o, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
		return open(t, enrolShop(t, "", made.Text))
	}
	manifest := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s, namespace: default}\ndata: {a: %q}\n"
	c := fleetClone(t, "uma")
	c.commit("needs a name", map[string]string{
		"needs/app.yaml": "targets: [{sites: unfit=yes}]\nvariables:\n  shopName: {type: string, required: true}\n", "needs/m.yaml": fmt.Sprintf(manifest, "needs", "${shopName}"),
		"plain/app.yaml": "targets: [{sites: unfit=yes}]\n", "plain/m.yaml": fmt.Sprintf(manifest, "plain", "1"),
	})
	join("unfit-a", map[string]any{"shopName": "A"})
	first := c.release()
	awaitRelease(t, "unfit-a", first)

	bare := join("unfit-bare", nil)
	const why = "the site has no value for shopName: add `shopName:` under variables of the site (kubectl edit site unfit-bare)"
	apps := func(s *shop) map[string]wire.App {
		d, _ := s.now()
		all := map[string]wire.App{}
		for _, a := range d.Apps {
			all[a.Name] = a
		}
		return all
	}
	eventually(t, "the bare site has its other app, and the reason", func() string {
		if got := apps(bare); got["plain"].Bundle == "" || got["plain"].Unfit != "" || !strings.HasPrefix(got["needs"].Unfit, why) {
			return fmt.Sprint(got)
		}
		if message := fmt.Sprint(status(t, "unfit-bare")["message"]); !strings.HasPrefix(message, "needs: "+why) {
			return message
		}
		return ""
	})
	if got := whyOf(t, "unfit-bare", "").Why; !strings.HasPrefix(got, "needs: "+why) {
		t.Errorf("why says %q", got)
	}
	if got := whyOf(t, "unfit-bare", "needs").Why; !strings.HasPrefix(got, why) {
		t.Errorf("why of the app says %q", got)
	}
	var all hubapi.Status
	admin(t, http.MethodGet, "/v1/status", nil, &all)
	if !strings.Contains(fmt.Sprint(all.Troubles), "unfit-bare needs: "+why) {
		t.Errorf("the fleet's troubles: %v", all.Troubles)
	}
	late := join("unfit-late", map[string]any{"shopName": "B"})
	awaitRelease(t, "unfit-late", first)
	if got := apps(late)["needs"]; got.Unfit != "" || got.Variables["shopName"] != "B" {
		t.Errorf("the next site was told %+v", got)
	}

	c.commit("second", map[string]string{"plain/m.yaml": fmt.Sprintf(manifest, "plain", "2")})
	out := c.git("push", "hub", "main")
	if !strings.Contains(out, "warning: app needs stays as it is on 1 site (unfit-bare): the site has no value for shopName") {
		t.Errorf("the push does not warn:\n%s", out)
	}
	awaitRelease(t, "unfit-late", between(out, "Release ", "\n"))
	patch := []byte(`{"spec":{"variables":{"shopName":"C"}}}`)
	if _, err := shared.objects.Resource(sitesResource).Patch(t.Context(), "unfit-bare", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the mended site has the app", func() string {
		if got := apps(bare)["needs"]; got.Unfit != "" || got.Variables["shopName"] != "C" {
			return fmt.Sprint(got)
		}
		return ""
	})
}

// While an archive that the fleet is to come from does not answer, its status says so, the hub does not ask without a pause, and sites that come get
// what was released before.
func TestAnArchiveThatCannotBeFetched(t *testing.T) {
	c := fleetClone(t, "arno")
	c.commit("before", map[string]string{"arch/app.yaml": "targets: [{sites: arch=yes}]\n", "arch/m.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: arch, namespace: default}\n"})
	release := c.release()
	awaitRollout(t, release, "Done")
	sources := shared.objects.Resource(api.GroupVersion.WithResource("sources"))
	set := func(spec string) {
		t.Helper()
		if _, err := sources.Patch(context.WithoutCancel(t.Context()), "fleet", types.MergePatchType, []byte(`{"spec":`+spec+`}`), metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	state := func() string {
		o, err := sources.Get(t.Context(), "fleet", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(o.Object["status"])
	}
	before := strings.Count(shared.logs.String(), "sites are not told the newest release yet")
	set(`{"type":"Archive","url":"https://127.0.0.1:1/fleet.tgz","checksum":"sha256:` + strings.Repeat("0", 64) + `"}`)
	defer set(`{"type":"Hosted","url":null,"checksum":null}`)
	eventually(t, "the source says why", func() string {
		if st := state(); !strings.Contains(st, "state:Failed") || !strings.Contains(st, "not released: ") || !strings.Contains(st, "release:"+release) {
			return st
		}
		return ""
	})
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("arch-new", map[string]any{"arch": "yes"}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "arch-new"}, &made)
	open(t, enrolShop(t, "", made.Text))
	awaitRelease(t, "arch-new", release)
	<-time.After(3 * time.Second)
	if tries := strings.Count(shared.logs.String(), "sites are not told the newest release yet") - before; tries > 15 {
		t.Errorf("the hub tried %d times in some seconds", tries)
	}
	set(`{"type":"Hosted","url":null,"checksum":null}`)
	eventually(t, "the source is well again", func() string {
		if st := state(); !strings.Contains(st, "state:Ready") || strings.Contains(st, "not released") {
			return st
		}
		return ""
	})
}
