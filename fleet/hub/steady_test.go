package hub_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// keptMap is a file of the app "kept", or of another name.
func keptMap(name, text string) string {
	return strings.Replace(waveConfig(text), "waved", name, 1)
}

// joinShop makes a site with a label and lets a shop in as it.
func joinShop(t *testing.T, name, label string) *shop {
	t.Helper()
	dropEarlierSites(t)
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site(name, map[string]any{label: "yes"}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
	s := open(t, enrolShop(t, "", made.Text))
	eventually(t, name+" connects", func() string {
		if status := s.client.Status(); !status.Online {
			return "offline: " + status.Error
		}
		return ""
	})
	return s
}

// runs waits until the shop has an app with a text in it.
func (s *shop) runs(app, text string) {
	s.t.Helper()
	eventually(s.t, s.id.Site+" runs "+text, func() string {
		d, err := s.now()
		for _, a := range d.Apps {
			if a.Name == app && bytes.Contains(s.bundle(a.Bundle), []byte(text)) {
				return ""
			}
		}
		return fmt.Sprintf("%+v, %v", d, err)
	})
}

// A hub is upgraded, and would make other bytes of the commit that all shops run: nobody gets anything new by that.
func TestAnUpgradeOfTheHubReachesNoShop(t *testing.T) {
	shop := joinShop(t, "kept-a", "kept")
	c := fleetClone(t, "kate")
	c.commit("kept", map[string]string{"kept/app.yaml": "targets: [{sites: kept=yes}]\n", "kept/m.yaml": keptMap("kept", "first")})
	awaitRollout(t, c.release(), api.RolloutDone)
	shop.runs("kept", "first")
	before := status(t, "kept-a")["desiredGeneration"]
	err := shared.hub.StartAsAnother(t.Context(), func(tree fs.FS) fs.FS {
		other := fstest.MapFS{}
		err := fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			data, err := fs.ReadFile(tree, name)
			other[name] = &fstest.MapFile{Data: bytes.ReplaceAll(data, []byte("text: first"), []byte("text: first1"))}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		return other
	})
	if err != nil {
		t.Fatal(err)
	}
	if now := status(t, "kept-a")["desiredGeneration"]; now != before || before == nil {
		t.Errorf("the shop is told something new: generation %v, before %v", now, before)
	}
}

// Shops that are off were told a release that is halted before they open: they do not begin with it. Neither do new boxes of a shop that had it.
func TestWhatWasHaltedDoesNotWaitForShops(t *testing.T) {
	well, ill, off := joinShop(t, "night-a", "night"), joinShop(t, "night-b", "night"), joinShop(t, "night-c", "night")
	c := fleetClone(t, "nora")
	c.commit("good", lateApp("night", "good"))
	awaitRollout(t, c.release()+"-night", api.RolloutDone)
	told := haltLate(t, c, "night", well, ill, off)
	off.toldAgain(told)
	off = open(t, off.id)
	off.runs("night", "good")
	off.never("worse")

	// Who changes a shop that does well with it means just that.
	well.close()
	awaitPhase(t, "night-a", "Away")
	told = status(t, "night-a")["desiredGeneration"]
	<-time.After(time.Second) // when shops were told is known to the second
	patch := []byte(`{"spec":{"variables":{"desk":"2"}}}`)
	if _, err := shared.objects.Resource(sitesResource).Patch(t.Context(), "night-a", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	well.toldAgain(told)
	<-time.After(time.Second) // in which it would be taken back
	well = open(t, well.id)
	well.runs("night", "worse")

	rebuilt := well.rebuilt()
	rebuilt.runs("night", "good")
	rebuilt.never("worse")
}

// lateApp is an app that halts at the first shop that fails with it.
func lateApp(name, text string) map[string]string {
	return map[string]string{
		name + "/app.yaml": "targets: [{sites: " + name + "=yes}]\nstrategy: {halt: {failures: 1}, progressDeadline: 2s}\nvariables:\n  desk: {type: string, default: \"1\"}\n",
		name + "/m.yaml":   keptMap(name, fmt.Sprintf("%q", text+" at ${desk}")),
	}
}

// haltLate releases something worse while two shops are off. One of them fails with it when it opens. It returns what the other was told before that.
func haltLate(t *testing.T, c *clone, app string, well, ill, off *shop) (generation any) {
	t.Helper()
	for _, s := range []*shop{well, ill, off} {
		s.runs(app, "good")
	}
	ill.close()
	off.close()
	awaitPhase(t, ill.id.Site, "Away")
	awaitPhase(t, off.id.Site, "Away")
	before := status(t, off.id.Site)["desiredGeneration"]
	c.commit("bad", lateApp(app, "worse"))
	bad := c.release() + "-" + app
	steer(t, bad, map[string]any{"promote": 1}) // nobody waits for those that have just closed
	awaitRollout(t, bad, api.RolloutDone)
	well.runs(app, "worse")
	told := off.toldAgain(before)
	ill = open(t, ill.id)
	ill.mu.Lock()
	ill.sick[app] = "no printer"
	ill.mu.Unlock()
	awaitRollout(t, bad, api.RolloutHalted)
	return told
}

// toldAgain waits until a shop, which may be off, was told something else than before.
func (s *shop) toldAgain(before any) (now any) {
	s.t.Helper()
	eventually(s.t, s.id.Site+" is told something else", func() string {
		if now = status(s.t, s.id.Site)["desiredGeneration"]; now == before {
			return fmt.Sprint(now)
		}
		return ""
	})
	return now
}

// An app is newer than the last release that was approved. When it halts, shops that run it are not told to do without it.
func TestAnAppThatIsHaltedStaysWhereItRuns(t *testing.T) {
	well, ill, off := joinShop(t, "young-a", "young"), joinShop(t, "young-b", "young"), joinShop(t, "young-c", "young")
	c := fleetClone(t, "yuri")
	c.commit("new", lateApp("young", "good"))
	first := c.release() + "-young"
	awaitRollout(t, first, api.RolloutDone)
	// Done means assigned to all. The hub knows that a shop runs the app only from that shop's report.
	eventually(t, "all three shops report the app", func() string {
		if totals := getRollout(t, first).Status.Totals; totals.Healthy != 3 {
			return fmt.Sprintf("%+v", totals)
		}
		return ""
	})
	steer(t, first, map[string]any{"hold": true, "reason": "not for others yet"})
	haltLate(t, c, "young", well, ill, off)
	<-time.After(time.Second) // in which it would be taken back
	// A shop that remembers no release looks like a blank replacement, which gets only what is approved.
	remembered := off.desired
	off = open(t, off.id, func(s *shop) { s.desired = remembered })
	off.runs("young", "worse")
}

// rebuilt puts new boxes in the place of a shop's.
func (s *shop) rebuilt() *shop {
	s.t.Helper()
	s.close()
	admin(s.t, http.MethodPost, "/v1/sites/"+s.id.Site+"/revoke", hubapi.Revocation{Reason: "burnt down"}, nil)
	var made hubapi.MadeToken
	admin(s.t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: s.id.Site}, &made)
	return open(s.t, enrolShop(s.t, "", made.Text))
}

// One app of a release is halted, another went to all: new boxes of a shop get the good one of the first, and not only the second.
func TestARebuiltShopHasAllItsApps(t *testing.T) {
	shop := joinShop(t, "whole-a", "whole")
	c := fleetClone(t, "will")
	c.commit("good", map[string]string{
		"till/app.yaml": "targets: [{sites: whole=yes}]\nstrategy: {halt: {failures: 1}, progressDeadline: 2s}\n", "till/m.yaml": keptMap("till", "good"),
		"soup/app.yaml": "targets: [{sites: whole=yes}]\n", "soup/m.yaml": keptMap("soup", "leek"),
	})
	awaitRollout(t, c.release()+"-till", api.RolloutDone)
	shop.runs("till", "good")
	shop = shop.rebuilt() // nothing has changed meanwhile
	shop.runs("till", "good")
	shop.runs("soup", "leek")
	shop.mu.Lock()
	shop.sick["till"] = "no printer"
	shop.mu.Unlock()
	c.commit("bad", map[string]string{"till/m.yaml": keptMap("till", "worse"), "soup/m.yaml": keptMap("soup", "onion")})
	release := c.release()
	awaitRollout(t, release, api.RolloutDone)
	awaitRollout(t, release+"-till", api.RolloutHalted)
	shop.runs("soup", "onion")
	shop = shop.rebuilt()
	shop.runs("soup", "onion")
	shop.runs("till", "good")
	shop.never("worse")
}

// An app goes in the waves in which it came. Under another name it does not go at all: that is refused, with the way to do it.
func TestAnAppGoesInItsWaves(t *testing.T) {
	const count = 4
	sites := simulate(t, "leave", count)
	c := fleetClone(t, "lea")
	app := "targets: [{sites: wave=leave}]\nstrategy: {waves: [{name: leaves, count: 1, approval: true}]}\n"
	c.commit("came", map[string]string{"leave/app.yaml": app, "leave/m.yaml": keptMap("leave", "one")})
	first := c.release() + "-leave"
	awaitRollout(t, first, api.RolloutAwaitingApproval)
	steer(t, first, map[string]any{"promote": 1})
	awaitRollout(t, first, api.RolloutDone)
	eventually(t, "all have it", func() string { return missing(sites.Running("leave"), count) })

	c.git("mv", "leave", "departed")
	c.git("commit", "-q", "-m", "another name")
	if out, err := c.try("push", "hub", "main"); err == nil || !strings.Contains(out, "write `name: leave` here") || !strings.Contains(out, "departed/app.yaml") {
		t.Fatalf("the push of an app under another name: %v\n%s", err, out)
	}
	c.git("reset", "-q", "--hard", "HEAD~1")
	c.git("rm", "-q", "-r", "leave")
	c.git("commit", "-q", "-m", "goes")
	gone := c.release() + "-leave"
	awaitRollout(t, gone, api.RolloutAwaitingApproval)
	if why := missing(sites.Running("leave"), count-1); why != "" {
		t.Errorf("after the first wave: %s", why)
	}
	steer(t, gone, map[string]any{"promote": 1})
	awaitRollout(t, gone, api.RolloutDone)
	eventually(t, "nobody has it", func() string { return missing(sites.Running("leave"), 0) })
}

func missing[K comparable](running map[K]int, want int) string {
	n := 0
	for _, sites := range running {
		n += sites
	}
	if n != want {
		return fmt.Sprintf("%d run it, not %d", n, want)
	}
	return ""
}

// What the fleet stands on cannot be deleted, and a freeze that nothing would keep to cannot be made.
func TestWhatIsRefused(t *testing.T) {
	c := fleetClone(t, "rhea")
	c.commit("words", map[string]string{"README.md": "refused"})
	release := c.release()
	awaitRollout(t, release, api.RolloutDone)
	err := shared.objects.Resource(rolloutsResource).Delete(t.Context(), release, metav1.DeleteOptions{})
	if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "atoll fleet rollout hold") {
		t.Errorf("the newest rollout is deleted: %v", err)
	}
	if err := shared.objects.Resource(api.GroupVersion.WithResource("releases")).Delete(t.Context(), release, metav1.DeleteOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("the newest release is deleted: %v", err)
	}
	if err := shared.objects.Resource(rolloutsResource).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("all rollouts are deleted: %v", err)
	}
}

func (s *shop) bundle(d wire.Digest) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bundles[d]
}

// never checks that the shop has not even fetched what has a text in it.
func (s *shop) never(text string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.bundles {
		if bytes.Contains(b, []byte(text)) {
			s.t.Errorf("%s has fetched %q", s.id.Site, text)
		}
	}
}
