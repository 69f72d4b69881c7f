package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

const root = "../.."

func TestTiersFitTheirBudgets(t *testing.T) {
	tests, err := declaredTests(os.DirFS(root))
	checktest.NoError(t, err)
	for tier, budget := range map[string]time.Duration{"smoke": 16 * time.Minute, "ci": 24 * time.Minute} {
		missing := func(need string) bool { return tier == "smoke" || (need != "Browser" && need != "OpenAPI") }
		var sum time.Duration
		for _, u := range checktest.Must(named(tests, []string{tier})) {
			sum += u.takes
			if slices.ContainsFunc(u.needs, missing) {
				t.Errorf("%s needs %v, which scripts/test does not install for the tier %s", u.name, u.needs, tier)
			}
		}
		if sum > budget {
			t.Errorf("the tier %s takes %s of its %s: move a test to a later tier", tier, sum, budget)
		}
	}
	for name := range longForms {
		if _, err := named(tests, []string{name}); err != nil {
			t.Errorf("longForms has %s, which no longer exists", name)
		}
	}
}

func TestUnitsAreShortAndCanBeProvidedFor(t *testing.T) {
	units, err := allUnits(os.DirFS(root))
	checktest.NoError(t, err)
	peers, seen := string(checktest.Must(os.ReadFile(root+"/scripts/peers"))), map[string]bool{}
	for _, u := range units {
		if u.takes > 40*time.Minute || (u.takes > 20*time.Minute && !slices.Contains(u.needs, "VM")) {
			t.Errorf("%s takes %s: split it into units of 20 minutes, or 40 in a VM", u.name, u.takes)
		}
		for _, need := range u.needs {
			if !strings.Contains(peers, "\n\t"+need+")") {
				t.Errorf("%s needs %s, which scripts/peers cannot install", u.name, need)
			}
		}
		if seen[fileName(u.name)] {
			t.Errorf("two units are named %s", u.name)
		}
		seen[fileName(u.name)] = true
	}
	_, err = readTable(root + "/" + tableFile)
	checktest.NoError(t, err)
}

func TestReleasedPartsStillExist(t *testing.T) {
	_, err := named(checktest.Must(allUnits(os.DirFS(root))), strings.Fields(`build ingress adopt balancer alerts telemetry
		mqtt devices compose sops registry enroll leases packages external vm fleet dashboard race fuzz e2e unit
		replication storage datastore shop site volumes histories`))
	checktest.NoError(t, err)
}

func TestEverySystemTestDeclaresItsTier(t *testing.T) {
	for body, ok := range map[string]bool{
		"tier.Soak(t, 5*time.Minute, tier.VM, tier.S3)": true,
		`tier.Manual(t, "ATOLL_RECORD")`:                true,
		"t.Parallel(); tier.Soak(t, time.Minute)":       false,
		"tier.Soak(t, takes)":                           false,
		"":                                              false,
	} {
		source := "package x\nfunc TestA(t *testing.T) {" + body + "}"
		_, err := declaredTests(fstest.MapFS{"tests/site/a_test.go": {Data: []byte(source)}})
		if (err == nil) != ok || (!ok && !strings.Contains(err.Error(), "a_test.go:2")) {
			t.Errorf("%q: %v", body, err)
		}
	}
}
