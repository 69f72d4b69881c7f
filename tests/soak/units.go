package main

import (
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// unit is what the soak runs as one process and records as one row: a declared test, a slice of one, or a step.
type unit struct {
	name  string
	takes time.Duration
	needs []string // arguments of scripts/peers
	env   []string // defaults, which the caller's environment overrides
	// repetition is set when the unit only tries further seeds or schedules.
	repetition bool

	tier, dir, test string
	only, except    string // patterns for the test's subtests

	step []string // arguments of tests/soak/steps, for a unit without a test
}

// slice is a part of a test's long form. Each of its seeds is a unit.
type slice struct {
	name              string
	minutes, seeds    int
	env, only, except string
}

// longForms has the tests whose long form takes much longer than they declare, or more than one unit may take.
var longForms = map[string][]slice{
	"e2e/TestLifecycle":              {{minutes: 15, seeds: 5}},
	"fleet/TestReach":                {{minutes: 6}},
	"fleet/TestRealSite":             {{minutes: 4, env: "ATOLL_FLEET_NODES=3"}},
	"fleet/TestShopCampaign":         {{minutes: 20, seeds: 20, env: "ATOLL_CAMPAIGN_FOR=11m"}}, // a step can take nine
	"fleet/TestTelemetryOfARealSite": {{minutes: 15, env: "ATOLL_TELEMETRY_CUT=10m"}},
	"site/TestIngress":               {{minutes: 4}},
	"site/TestPaymentNetwork":        {{minutes: 4}},
	"site/TestSiteSettings":          {{minutes: 4}},
	"site/TestThreeBoxesFormASite":   {{minutes: 8}},
	"site/TestVolumePowerCuts":       {{minutes: 18, seeds: 10, env: "ATOLL_WRITER_CUTS=20 ATOLL_SITE_CUTS=5"}},
	"fleet/TestShopBadPushes": {
		{minutes: 14, env: "ATOLL_SHOP_STEPS=odd"},
		{name: ":even", minutes: 13, env: "ATOLL_SHOP_STEPS=even"},
	},
	"fleet/TestShopSickServer": {
		{name: ":disk-crawl", minutes: 18, only: "^(disk-crawl|disk-hang)$"},
		{name: ":disk-slow", minutes: 18, only: "^(disk-slow|disk-errors)$"},
		{name: ":disk-readonly", minutes: 18, only: "^(disk-readonly|disk-full)$"},
		{name: ":disk-inodes", minutes: 18, only: "^(disk-inodes|atoll-frozen)$"},
		{name: ":atoll-crashloop", minutes: 18, only: "^(atoll-crashloop|containerd-frozen)$"},
		{name: ":replicator-frozen", minutes: 18, only: "^(replicator-frozen|replicator-killed)$"},
		{name: ":cpu-throttled", minutes: 18, only: "^(cpu-throttled|link-loss)$"},
		{name: ":link-deaf", minutes: 18, only: "^(link-deaf|link-flap)$"},
		{name: ":link-one-peer", minutes: 18, only: "^(link-one-peer|ip-taken)$"},
		{name: ":link-followers", minutes: 10, only: "^link-followers$"},
		{name: ":vip-taken", minutes: 18, only: "^(vip-taken|hog-cpu)$"},
		{name: ":hog-log", minutes: 18, only: "^(hog-log|hog-emptydir)$"},
		{name: ":hog-disk", minutes: 18, only: "^(hog-disk|hog-connections)$"},
		{name: ":no-replicator", minutes: 9, only: "^disk-errors-no-replicator$"},
		{name: ":power-off", minutes: 8, only: "^power-off$"},
		{name: ":webhook", minutes: 18, only: "^webhook"},
	},
	"fleet/TestShopCommonTrouble": {
		{name: ":loss", minutes: 20, only: "^loss$", env: "ATOLL_TROUBLE_FOR=15m"},
		{name: ":busy-cpus", minutes: 20, only: "^busy-cpus$", env: "ATOLL_TROUBLE_FOR=15m"},
		{name: ":slow-disks", minutes: 20, only: "^slow-disks$", env: "ATOLL_TROUBLE_FOR=15m"},
		{name: ":small-server", minutes: 20, only: "^small-server$", env: "ATOLL_TROUBLE_FOR=15m"},
	},
	"site/TestHistories": {
		{name: ":faults", minutes: 8, except: "^(the_switch|power_cuts)"},
		{name: ":switch", minutes: 12, only: "^the_switch"},
		{name: ":cuts", minutes: 10, seeds: 10, only: "^power_cuts", env: "ATOLL_POWER_CUTS=100"},
		{name: ":boots", minutes: 15, seeds: 4, only: "^power_cuts", env: "ATOLL_POWER_CUTS=25 ATOLL_READY_EVERY=1"},
	},
}

func step(name string, minutes int, args string, needs ...string) unit {
	return unit{name: name, takes: time.Duration(minutes) * time.Minute, step: strings.Fields(args), needs: needs}
}

// steps are the units outside the system tests.
func steps() []unit {
	units := []unit{
		step("build/lint", 20, "run make lint"),
		step("build/arm64", 20, "run make dist GOARCH=arm64"),
		step("build/download", 6, "download"),
		step("ingress/peers", 2, "long ./pkg/ingress/controller -run InTraefik|OAuth2Proxy", "Ingresses"),
		step("telemetry/prometheus", 5, "long ./internal/contract/telemetry ./fleet/agent/metrics", "Prometheus"),
		step("telemetry/relay", 4, "long ./fleet/hub/telemetry/relay", "Prometheus", "Mosquitto"),
		step("sops/render", 1, "long ./fleet/render -run TestSops", "Sops"),
		step("import/reference", 15, "long ./fleet/render -run TestImportReference", "GitOps"),
		step("registry/buckets", 3, "long ./fleet/internal/objects ./fleet/hub/backup/selfbackup ./internal/s3", "S3"),
		step("network/nftables", 1, "long ./tests/nftables", "Nftables"),
		step("registry/conformance", 4, "run scripts/conformance-registry"),
		step("leases/lost", 20, "long ./pkg/node -run TestLostLeadership"),
		step("external/databases", 3, "long ./pkg/datastore/external", "Databases", "Etcd"),
		step("fleet/lease", 2, "long ./fleet/hub/ha/lease", "Databases"),
		step("fleet/decisions", 3, "long ./fleet/hub/rollout ./fleet/hub -run ^$ -bench ^Benchmark(Plan|Decision)$"),
		step("fleet/week", 10, "long ./fleet/hub/rollout/draft -run TestWeek"),
		step("fleet/invariants", 8, "long ./fleet/hub/rollout/draft -run TestInvariants"),
		step("fleet/large-layer", 5, "long ./fleet/internal/layerdelta -run TestLargeModelFile"),
		step("fleet/agent", 10, "long ./fleet/agent"),
		step("site/repository", 5, "long ./pkg/backup/sitebackup/repository", "S3"),
		step("site/unlock", 2, "long ./pkg/security/unlock", "TPM"),
		step("replication/model", 20, "long ./pkg/volume/model"),
		step("replication/engine", 10, "long ./pkg/volume/engine"),
		step("storage/ext4", 3, "long ./pkg/volume/store"),
		step("storage/conformance", 20, "run scripts/conformance-storage"),
		step("datastore/fast", 5, "run scripts/datastore fast"),
		step("datastore/throughput", 3, "run scripts/datastore slice throughput"),
	}
	for _, form := range []string{"one", "leader", "follower"} {
		units = append(units, step("datastore/suites-"+form, 15, "run scripts/datastore suites atoll "+form))
	}
	for _, s := range []slice{
		{name: "harness"}, {name: "failpoints"}, {name: "growth"}, {name: "simulation", seeds: 10},
		{name: "cuts", seeds: 5}, {name: "disks", seeds: 5}, {name: "faults", seeds: 10}, {name: "histories", seeds: 5},
	} {
		units = append(units, seeded(step("datastore/"+s.name, 20, "run scripts/datastore slice "+s.name), s.seeds)...)
	}
	for _, group := range []string{"rest", "pkg/volume", "fleet/agent", "fleet/hub", "fleet", "pkg/datastore", "pkg"} {
		units = append(units, step("race/"+strings.ReplaceAll(group, "/", "-"), 15, "race "+group))
	}
	load := step("unit/load", 20, "load")
	load.repetition = true
	return append(units, seeded(load, 20)...)
}

// seeded returns u and its repetitions, n in all. Every run draws its own seed.
func seeded(u unit, n int) []unit {
	units := []unit{u}
	for i := 2; i <= n; i++ {
		again := u
		again.name, again.repetition = fmt.Sprintf("%s:%02d", u.name, i), true
		units = append(units, again)
	}
	return units
}

func allUnits(tree fs.FS) ([]unit, error) {
	tests, err := declaredTests(tree)
	if err != nil {
		return nil, err
	}
	var units []unit
	for _, test := range tests {
		if longForms[test.name] == nil {
			units = append(units, test)
		}
		for _, s := range longForms[test.name] {
			u := test
			u.name, u.takes = u.name+s.name, time.Duration(s.minutes)*time.Minute
			u.env, u.only, u.except = strings.Fields(s.env), s.only, s.except
			units = append(units, seeded(u, s.seeds)...)
		}
	}
	fuzz, err := fuzzTargets(tree)
	return slices.Concat(units, steps(), fuzz), err
}

// parts assigns units to the parts of `scripts/soak PART`. Any other unit is in the part that begins its name.
var parts = map[string]*regexp.Regexp{
	"adopt":     regexp.MustCompile(`^fleet/TestAdopt`),
	"alerts":    regexp.MustCompile(`^fleet/TestAlerts`),
	"balancer":  regexp.MustCompile(`^fleet/Test(BehindNginx|PushToAFrozenReplicaEnds)`),
	"compose":   regexp.MustCompile(`^fleet/TestComposeFiles`),
	"devices":   regexp.MustCompile(`^fleet/Test(DeviceProtocols|ShopDevices)`),
	"enroll":    regexp.MustCompile(`^fleet/TestEnroll`),
	"histories": regexp.MustCompile(`^site/TestHistories`),
	"mqtt":      regexp.MustCompile(`^(fleet/TestShopMQTT|fleet/TestBrokerPowerCuts|telemetry/relay)`),
	"packages":  regexp.MustCompile(`^install/TestRelease`),
	"registry":  regexp.MustCompile(`^fleet/TestRegistry`),
	"shop":      regexp.MustCompile(`^fleet/Test(Shop|HubOverIPv6)`),
	"telemetry": regexp.MustCompile(`^(fleet/Test(Telemetry|ShopMetricRules)|telemetry/)`),
	"vm":        regexp.MustCompile(`^(fleet/Test(Machine|Media)|install/TestOpenRC)`),
	"volumes":   regexp.MustCompile(`^site/TestVolumePowerCuts`),
}

func (u unit) parts() (names []string) {
	for name, members := range parts {
		if members.MatchString(u.name) {
			names = append(names, name)
		}
	}
	if first, _, _ := strings.Cut(u.name, "/"); names == nil {
		return []string{first}
	}
	return names
}

// named returns the units that the words name by part, tier, directory, test or unit, in the order of the words.
func named(units []unit, words []string) ([]unit, error) {
	if len(words) == 0 {
		return units, nil
	}
	var chosen []unit
	taken, known := map[string]bool{}, map[string]bool{}
	for _, word := range words {
		found := false
		for _, u := range units {
			for _, part := range u.parts() {
				known[part] = true
			}
			isWord := func(name string) bool { return name != "" && strings.EqualFold(name, word) }
			if !slices.ContainsFunc(append(u.parts(), u.name, u.tier, u.test, u.dir), isWord) {
				continue
			}
			if !taken[u.name] {
				chosen = append(chosen, u)
			}
			found, taken[u.name] = true, true
		}
		if !found {
			return nil, fmt.Errorf("the soak has no %q\nTry:   a name from `scripts/soak status`, a tier, or a part: %s",
				word, strings.Join(slices.Sorted(maps.Keys(known)), " "))
		}
	}
	return chosen, nil
}
