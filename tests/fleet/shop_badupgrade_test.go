package fleet_test

import (
	"bytes"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// The new version is healthy by all of its own checks, and serves another DNS domain than the pods ask for.
func TestShopBadUpgrade(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	binaries := t.TempDir()
	s := openShop(t, shopOptions{oneNode: true, plainDisks: true, hubFlags: []string{"--binaries=" + binaries}})
	push := func(o offered) {
		o.putInto(t, binaries)
		s.work.commit("atoll "+o.version, map[string]string{
			"apps/atoll/app.yaml":             "strategy: {progressDeadline: 20m, halt: {failures: 1}}\n",
			"apps/atoll/cluster-version.yaml": o.app()["atoll/cluster-version.yaml"],
		})
		s.release = s.work.push()
	}
	good := offeredBinary(t, binary(t))
	push(good)
	s.awaitShown(shopName, `atoll +healthy`)

	bad := renumbered(good, 1)
	bad.file = bytes.ReplaceAll(bad.file, []byte("cluster.local"), []byte("cluster.wrong"))
	bad.runs = sha256.Sum256(bad.file)
	pushed := time.Now()
	push(bad)
	s.awaitUpgrade(bad.version)
	s.awaitUpgrade(good.version)
	s.logf("closed for %s", s.awaitTradeRollback("atoll", pushed).Round(time.Second))
	_, again := s.logged(pushed, "release is put back", s.nodes...)
	if again {
		t.Error("the site has run the bad version again")
	}
	s.hubSays(s.release+`-atoll +Halted`, "fleet", "rollout", "list")
	s.wantAllSales()
}
