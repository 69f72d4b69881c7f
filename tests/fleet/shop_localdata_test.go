package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// localApp takes a name, the registry, further fields of the claim's spec, and the Deployment's annotations.
const localApp = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec: {%[3]s accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, annotations: {%[4]s}}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "%[2]s/shop/db:1", command: [/bin/sh, -c, "while sleep 1; do echo $HOSTNAME >>/data/log; done"], volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}]
`

// barePod has a claim that cannot move, and that comes first. It takes the image.
const barePod = `{apiVersion: v1, kind: List, items: [
  {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: audit}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}},
  {apiVersion: v1, kind: Pod, metadata: {name: auditor}, spec: {terminationGracePeriodSeconds: 1,
    containers: [{name: main, image: %q, command: [/bin/sh, -c, "sleep 3600"], volumeMounts: [{name: data, mountPath: /data}]}],
    volumes: [{name: data, persistentVolumeClaim: {claimName: audit}}]}}]}`

// A selling shop of 0.6 has PostgreSQL on a claim without a class. The upgrade moves nothing. The fleet's command halts
// at a claim that cannot move, waits for a hold, and then loses no sale to a power cut while the database is stopped.
func TestShopMovesItsLocalData(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.SixthRelease)
	s := upgradeLocalShop(t)
	s.awaitVerdict(s.nodes[0], wire.AtRisk, "LocalData", "shop/audit, shop/data-db-0, shop/receipts is on one server")
	s.hubSays("atoll fleet volume migrate", "fleet", "site", "show", shopName)
	migrate, before := s.migrationCommand(), s.workloads()

	v := volumeShop{s}
	v.expect(v.fleet("rollout", "list"), migrate()+"-volume-migration +Halted.*")
	v.expect(v.fleet("why", shopName), "claim shop/audit keeps its local volume: pod auditor uses the claim.*")
	s.on(s.nodes[0], "hold", "--reason", "stocktaking", "--for", "1h")
	release := migrate()
	v.expect(v.fleet("site", "show", shopName), "volume-migration .*stocktaking.*")
	if after := s.workloads(); after != before {
		t.Errorf("a failed and a held move have changed\n%s\ninto\n%s", before, after)
	}
	s.inShopNamespace("delete", "pod", "auditor")
	s.on(s.nodes[0], "resume")

	began, holder := time.Now(), s.databaseNode(s.nodes[0])
	s.awaitStoppedDatabase()
	s.kill(s.nodes...)
	s.logf("the power is cut")
	s.start(s.nodes...)
	s.awaitSelling()
	s.wantAllSales()
	s.logf("without a sale: %v", s.sales.outages(began))
	s.hubSays(`volume-migration +healthy`, "fleet", "site", "show", shopName)
	s.localData = false
	s.awaitWhole()
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	s.wantAllSales()
	v.expect(v.fleet("rollout", "list"), release+"-volume-migration +Done.*")
	v.expect(v.fleet("site", "show", shopName), `(?s)\bdb +healthy.*receipts +healthy.*till +healthy`)

	volumes := s.on(s.nodes[0], "kubectl", "get", "pv", "-o", `jsonpath={range .items[*]}{.spec.claimRef.name} {.spec.storageClassName} {.status.phase} {.spec.persistentVolumeReclaimPolicy}{"\n"}{end}`)
	for _, want := range []string{
		"data-db-0 automatic Bound", "data-db-0 local-path Released Retain", "receipts automatic Bound", "receipts local-path Released Retain",
		"audit automatic Bound", "cache local-path Bound", "chosen local-path Bound",
	} {
		expectMatch(t, volumes, want)
	}
	expectMatch(t, s.inShopNamespace("exec", "deployment/receipts", "--", "/bin/sh", "-c", "cat /data/log"), regexp.MustCompile(`receipts-\S+-\S+`).FindString(before))
	if out, err := holder.Exec(t.Context(), "sh", "-c", "find /var/lib/atoll/storage/*data-db-0 -name pg_control | grep ."); err != nil {
		t.Errorf("the original is gone: %s, %v", out, err)
	}
	s.logf("%s", s.inShopNamespace("get", "events", "--field-selector", "source=replicated.atoll.dev", "-o", "custom-columns=AT:.lastTimestamp,OF:.involvedObject.name,TEXT:.message"))
}

// upgradeLocalShop opens a shop of 0.6 with local claims, and upgrades it.
func upgradeLocalShop(t *testing.T) *shop {
	var registry string
	s := openShop(t, shopOptions{
		binary: releases.V06.Binary(t), localData: true,
		beforeHub: func(h *hubProcess) { h.binary, registry = binary(t), h.address },
		editFiles: func(files map[string]string) {
			files["apps/db/db.yaml"] = strings.NewReplacer("storageClassName: replicated, ", "", ", fsGroupChangePolicy: OnRootMismatch", "").Replace(files["apps/db/db.yaml"])
			files["apps/receipts/app.yaml"] = "{}\n"
			files["apps/receipts/receipts.yaml"] = fmt.Sprintf(localApp, "receipts", registry, "", "")
			files["apps/receipts/chosen.yaml"] = fmt.Sprintf(localApp, "chosen", registry, "storageClassName: local-path,", "")
			files["apps/receipts/cache.yaml"] = fmt.Sprintf(localApp, "cache", registry, "", "fleet.atoll.dev/local-data: accepted")
		},
	})
	image := s.inShopNamespace("get", "pod", "db-0", "-o", "jsonpath={.spec.containers[0].image}")
	noError(t, s.nodes[0].WriteFile("/etc/auditor.yaml", fmt.Appendf(nil, barePod, image), 0o600))
	s.inShopNamespace("apply", "-f", "/etc/auditor.yaml")
	s.inShopNamespace("wait", "pods", "--all", "--for", "condition=Ready", "--timeout", "2m")
	before := s.workloads()
	for _, n := range s.nodes {
		noError(t, errors.Join(n.SetBinary(binary(t)), n.Restart(t.Context())))
		eventually(t, 2*time.Minute, "the upgraded "+n.Name(), func() error { return n.Ready(t.Context()) })
	}
	s.awaitWhole()
	if after := s.workloads(); after != before {
		t.Errorf("the upgrade has changed\n%s\ninto\n%s", before, after)
	}
	return s
}

// migrationCommand logs an editor in, whose Git knows no author. The function gives the order, and returns its release.
func (s *shop) migrationCommand() func() string {
	key, home := s.hub.atoll("fleet", "user", "create", "--role", "atoll-fleet-editor", "--login-key", "bob"), s.t.TempDir()
	run := func(input string, args ...string) (out []byte) {
		args = slices.Concat(s.hub.in, []string{binary(s.t), "fleet"}, args)
		eventually(s.t, 15*time.Second, strings.Join(args, " "), func() (err error) { // until the hub knows the role
			cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
			cmd.Env, cmd.Stdin = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, strings.NewReader(input)
			if out, err = cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		s.logf("%s", out)
		return out
	}
	run(key, "login")
	return func() string { return s.work.released(string(run("", "volume", "migrate", "--yes"))) }
}

// awaitStoppedDatabase returns while the last changes are copied.
func (s *shop) awaitStoppedDatabase() {
	s.t.Helper()
	client, err := s.site.API(s.nodes[0])
	noError(s.t, err)
	defer client.Close()
	for began := time.Now(); time.Since(began) < 3*time.Minute; time.Sleep(50 * time.Millisecond) {
		var pods corev1.PodList
		var claim corev1.PersistentVolumeClaim
		err = errors.Join(client.Get(s.t.Context(), "/api/v1/namespaces/shop/pods?fieldSelector=metadata.name=db-0", &pods),
			client.Get(s.t.Context(), "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0", &claim))
		if err == nil && claim.DeletionTimestamp != nil && len(pods.Items) == 0 {
			return
		}
	}
	s.t.Fatalf("the database was not seen stopped: %v", err)
}
